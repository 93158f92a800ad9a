// Package merge plans and applies the return of files to a live account. Packages trash and snapshot
// each offer a Tree, and answer the planner's questions as its Origin. The planner does not know which one it has.
//
// Restore.NewPlan decides where each file goes, and changes nothing. Plan.Run checks the plan, applies it in
// batches through a Store, and has Dovecot confirm the mail. Package mailmerge has the rules for
// single folders and messages.
//
// Three types hold the state. A Sequence lasts for a command, and also runs the Steps that need no Plan.
// A Restore has the options and the result for one path. A Plan has the jobs for one account.
package merge
