// Package session maintains a client's leases, under which it may cache metadata and hold locks.
//
// A session has one notification stream to each OSD that it uses. Heartbeats renew the stream,
// and the OSD sends invalidations and recalls on it. The session has one lease in each metadata
// placement group, which is bound to the stream of the group's leader. docs/design/consistency.md
// describes the protocol, including the leader's side.
//
// The Manager takes leases only after SetWatcher. The Watcher stands for the caches above the
// client, including the kernel's.
//
// # Requests
//
// Before each attempt of a request, the client calls Bind with the OSD that it takes for the
// leader. Bind opens the stream and reclaims the lease if necessary. It returns the Token that
// the request must carry.
//
// # Reclaims
//
// A lease needs a reclaim after a leader change, the end of its stream, a split of its group or
// RequireReclaim. Until then, Stream returns nil for the group, so no response is cached. A
// reclaim has these steps:
//
//  1. Invalidate the group's volumes in the Cache and in the Watcher.
//  2. Begin a new turn, which outdates all requests in flight (see package lockmgr).
//  3. Replay the uncommitted changes (see package writebehind).
//  4. Report the volumes in use and the locks. The leader responds whether the lease is still valid.
//  5. Bind the lease to the new stream.
//
// # Fencing
//
// If step 4 finds that the lease has expired, other clients may have changed the volumes. The
// Manager first asks which queued changes have committed, so that none of them is reported as lost.
// It then asks the leader to resume the lease, and learns which volumes other clients have needed.
// It fences those, and repeats the reclaim. If the leader cannot tell, it fences all volumes.
//
// A fence drops the locks, the uncommitted changes and the Watcher's buffered writes. Only
// afterwards does it advance the volume's Generation. A change that is pinned to an earlier
// generation fails with Fenced (see lease.Pin).
//
// # Splits
//
// The Manager assigns volumes to groups, and follows the cluster map one split at a time. The
// new group inherits the lease, and then both groups reclaim.
//
// # Idle volumes
//
// Other clients wait for this one's acknowledgements, so it gives up volumes that it does not use:
//
//   - It releases a volume when another client works there, and then only observes it (release.go).
//     If it only reads, it does so as soon as it pauses.
//   - It has the leader forget a volume after Config.Idle (idle.go).
//
// # Concurrency
//
// Any goroutine may call a Manager. The lock order is a group's reclaim lock, that of its child in
// a split, the Queue's mutex, and then Manager.mu. Only the reclaim lock is held across requests.
// Under Manager.mu, the Manager calls only Config.Go and Cache.SetEnabled. The mutex of the
// activity table is a leaf.
//
// Each stream has one goroutine, one more finds idle volumes, and one opens streams to followers.
// Each recall, release, wait for a pause, split and background reclaim runs in its own.
package session
