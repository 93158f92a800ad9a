// Package inotify wakes inotify watches for the changes that did not come through the mount.
//
// The kernel reports only local system calls. A helper process therefore repeats the call of each
// change, and the mount responds without changing anything. "inotify across hosts" in
// docs/design/fuse.md has the delays and limits.
//
// # The path of an event
//
//  1. Replayer.Add queues it. Package eventqueue orders and coalesces the events of each account,
//     and discards those for which package watch rules out a watch.
//  2. replayEvent reads the attributes that the kernel will request (replay.go).
//  3. An idle thread of the helper makes the system call (helperpool.go, helper.go).
//  4. The wrapper recognizes that thread's requests by its ID (wrapper.go). It responds to lookups
//     with the state before the event, and to the change with success (respond.go).
//
// In step 4 the kernel holds directory locks and perhaps the mount's rename lock, so a response must
// not wait for the network. If data is missing, the request fails, and the replay returns to step 2.
// Only the SETATTR of an open file reads its size, because it locks just that file.
//
// # The wrapper
//
// Replayer.Wrap must be the outermost wrapper. No change of the running helper then reaches the file
// system. The helper of a crashed process has unknown thread IDs, so the file system must refuse
// every change for which IsFromHelper is true.
//
// # Gaps
//
// A lost lease, a reload, a failed replay or a full queue leaves a gap in a volume's events (gaps.go).
// The rewatcher subscribes again, and raises IN_MODIFY on the watched inodes that have changed since
// the gap began (rewatch.go). The [Journal] keeps the volumes and the oldest gap for the next process.
//
// # Concurrency
//
// Any goroutine may call a Replayer. The lock order is Replayer.mu, the queue's mutex, and then the
// tracker's or that of the gaps. A replay's mutex is held while responding, and precedes only leaves.
// Start runs the goroutines of the helper pool, the tracker, the queue and the rewatcher. Pause and
// Close wait for them, and for the helper's calls, so the mount must still be serving or have ended.
package inotify
