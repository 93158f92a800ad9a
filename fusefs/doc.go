// Package fusefs translates the kernel's FUSE requests to cachefs and back. What a request means
// for the store is decided in cachefs. docs/design/fuse.md gives the reasons for the design.
//
// # The path of a request
//
// Each layer answers a request, or passes it to the next:
//
//	conn.Service  reads the device, and pauses for a reload
//	inotify       answers the helper that repeats other hosts' changes
//	guarded       refuses the changes that a crashed process has left
//	restarting    moves slow requests out of the kernel's locks (package restart)
//	measured      counts requests
//	raw           translates arguments, handle numbers and errors
//
// raw leaves its decisions to packages that own their state. assemble.go connects them.
//
//	fence        whether the caller may make a change, and what follows a refusal
//	caller       which program has sent a request
//	kernelcache  how long the kernel may cache a response
//	journal      what the next process needs after a reload or a crash
//
// The first two are in internal/core, because the simulator runs them too. outageRules chooses the
// errno that makes a mail server defer a message.
//
// # Ownership and concurrency
//
// A node's id is its inode number, so there is no table of nodes; Forget only
// lets go of directories and special files that lost their last name. go-fuse calls the methods from many goroutines at once; request and
// reply memory is go-fuse's and is not touched after a method returned. Open
// files live in one table by handle number, which shared memory mirrors for the next
// process (docs/design/fuse.md). Changes are never cancelled by
// signals, and reads are not either: programs do not expect EINTR from a file.
//
// # Lock order
//
// A goroutine takes locks from top to bottom, and no two of one line:
//
//  1. The kernel's locks, which a request holds when it arrives.
//  2. The turn of a kernelcache.Size. No other lock of the mount is held across requests to the store.
//  3. openFile.mu; the mutex of a replay; inotify.Replayer.mu, and then that of its queue.
//  4. The locks of cachefs and the client, in their own order.
//  5. The mutexes of restart.Table and restart.Gates; slowLookups.mu.
//  6. All other mutexes, which are leaves. They include handles.mu and those of fence, kernelcache and conn.
//
// A notification that drops pages or names takes the kernel's locks, against this order. It is never
// sent under a mutex. READ and WRITE hold page locks, and therefore never take a turn.
package fusefs
