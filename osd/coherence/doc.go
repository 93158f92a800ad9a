// Package coherence keeps the caches and file locks of clients consistent with the
// metadata that an OSD serves (Gray and Cheriton, Leases, 1989).
//
// An OSD has one Sessions, which holds the invalidation stream and the lease of
// each client (sessions.go, renewal.go). Each replica of a placement group has one Group,
// which is active while the replica leads:
//
//	leases.go      which sessions use the group, and reclaim after a leader change
//	grace.go       silent sessions, which have lost their caches but keep their locks and changes
//	expiry.go      the removal of sessions whose lease has ended
//	suspension.go  expired sessions that may resume in the volumes that no other client has needed
//	admit.go       the checks that a request passes before it reads or changes a volume
//	change.go      logging a change, and invalidating the caches of other sessions
//	renames.go     responses that must not overtake the invalidation of a rename
//	owners.go      which session may have its changes acknowledged before commit
//	delegation.go  which session grants locks and executes changes locally, and recall
//	release.go     sessions that have dropped their cache of a volume and only observe it
//	notices.go     the events that observers receive, and their batching
//	unseen.go      the purges that need not ask an observer
//	locks.go       the lock table
//
// The OSD serves a read after BeginRead. A change passes Admit, is logged by
// Propose, and ends with Invalidate and Responded. Both call AwaitRenames before they respond.
//
// The package reaches the OSD through Host and the Raft group through Replica. It
// starts no goroutines: the OSD calls Sessions.Expire, Sessions.EndSurvey and Group.ExpiryDue every Tick.
//
// The lock order is the Replica's lock, Group.mu, the lock table's mu, Sessions.mu,
// Subscription.mu. Methods that need the Replica's lock say so. Methods that take a
// context may wait and must be called without it, except for WillReplay.
package coherence
