// Package lockmgr manages the POSIX, open file description and flock locks of one client.
//
// Leaders keep locks only in memory. A Manager therefore records every lock that its client
// holds, so that the client can reclaim them after a failover. docs/design/consistency.md
// describes the protocol, including the leader's side.
//
// # Local and remote requests
//
// Normally the leader of the volume's placement group decides a request. Its response may carry
// a delegation, after which the Manager decides that volume's requests from its own table. A
// delegation ends with its stream, with a recall (ReturnDelegation) or with a reclaim
// (BeginTurn). The last two report all locks to the leader, so the table that decides a
// request is always complete.
//
// # Turns
//
// Each reclaim begins a new turn of its group, and every request carries the turn in which it
// was sent. A reclaim replaces the leader's record of this client's locks. Therefore:
//
//   - The leader rejects a request from an earlier turn.
//   - The Manager repeats a request that was granted in an earlier turn or before a recall,
//     because the list that it reported lacked that lock.
//   - After a lost response, the Manager asks for a reclaim, which drops the uncertain lock.
//
// If a reclaim finds that the lease has expired, Expire drops the group's locks.
//
// # Deadlocks
//
// A leader detects the cycles within its group. For cycles across groups, a request that has
// waited for a second collects the wait-for graph from all OSDs. One request of each cycle then
// fails with Deadlock. A local request moves to the leader after the same time, so that the
// graph includes it.
//
// # Concurrency
//
// Any goroutine may call a Manager. One mutex guards its state, and is a leaf. Each POSIX lock
// request that waits at a leader has one goroutine for deadlock detection.
package lockmgr
