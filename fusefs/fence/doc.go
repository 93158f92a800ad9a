// Package fence keeps a process that has lost a lock or a change from damaging an account.
//
// A host loses its locks and uncommitted changes when its lease expires or its mount crashes, but its
// programs do not notice. They still rely on what they have read, and would overwrite the work of the lock's next
// owner. cachefs refuses the operations of an affected handle. A [Guard] covers the rest: changes
// by name, new handles, and lock files. "Fenced processes" in docs/design/fuse.md lists the effects.
//
// # Restrictions
//
//	A process       Since                    May not                      Until
//	has a fenced    cachefs fenced a handle  remove or replace names in   it closes the handle
//	file            that it can write to,    the account, or stat the
//	(files.go)      or has locked            file
//
//	has lost a      the lease expired, or    change the lock or the       it acquires the lock again,
//	lock file       another host removed     files that the lock          or for ten minutes
//	(dotlock)       the file                 protects
//
//	is barred       it was kicked            create, write, remove,       it exits, or LMTP has
//	(bars.go)                                replace or copy the          finished its message
//	                                         account's files
//
// The first two extend to the process's descendants. The first and the last exempt the removal of
// lock files and of certain Maildir messages, so that a failed delivery can roll back. A process
// with a fenced file also may not link files, unless it is Dovecot or the link is a lock file.
//
// # Changes
//
// Create, Link, Remove, Rename and ChangeData all go through Guard.change, which has three steps:
//
//  1. Check the caller's restrictions. If locks or tracked files are involved, first pin the context
//     to the current lease. A loss after the check then still fails the change.
//  2. Run the change. For a change of names, package dotlock adds its check, and records the lock
//     files that the change acquires or releases.
//  3. If either step has failed with objstore.Fenced or cachefs.ErrLost, kick the caller.
//
// The checks send no request to the store unless the account has had a loss or the mount has crashed.
// The exception is a write under the lock of an mdbox's map.
//
// # Kicks
//
// Dovecot recovers from a crash, but not from a refusal. It closes the index log, continues with an
// incomplete copy in memory, and later replaces the index and the UID list by what it remembers.
// After losing the lock of the UID list, it still enters its UIDs into the index. A kick therefore
// bars a Dovecot process from the account, and kills it if it is a session. Other programs only
// receive the error. A refused read, sync, lock or stat kicks too.
//
// After an interrupted copy, Dovecot must rebuild an mdbox (maplock.go, and maplogs.go on a single node).
// In a cluster, deliveries then write new files (rebuilds.go). A rebuild must not replace a storage file by an
// outdated copy (repairs.go).
//
// # Reports of losses
//
// fsync reports the changes that an account has lost recently, once to each thread (losses.go).
//
// # Reloads and crashes
//
// Lock files survive in a dotlock.Journal. The mount tracks its inherited files again. Bars and
// reports do not survive. A crash has no rules of its own: cachefs reopens the affected handles
// as fenced, and counts the loss like that of a lease.
//
// # Concurrency
//
// Any goroutine may call a Guard, but only one at a time may change a given name, as under the
// kernel's directory lock. Each of the tables has one mutex, which is a leaf. cachefs takes that
// of the files under its own locks. Each barred LMTP process has a goroutine that awaits its next command.
package fence
