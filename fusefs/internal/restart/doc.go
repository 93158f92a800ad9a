// Package restart moves a mount's waits for the network out of the kernel's locks.
//
// The kernel locks a directory for each change of its names, and the whole mount for each
// rename between directories. It holds these locks until the mount responds. But after the
// response ESTALE, it releases them and restarts the system call, once. The restarted call
// resolves its path again, and the requests for that can wait without holding a lock.
//
// # Detached changes
//
// A change that takes too long continues in the background, and its thread restarts:
//
//	Request of the thread       Response                            Method
//	RENAME                      ESTALE, after the time limit        Table.Run
//	GETATTR or LOOKUP of path   The usual one, when the change ends Table.Await
//	LOOKUP of the two names     Their state before the change       Table.Before
//	RENAME                      The result of the change            Table.Run
//
// The program sees one system call, which returns no earlier than without a restart. If the
// thread does not repeat the request, for example because it was killed, the call is abandoned.
// Changes of the same name run in the order of their arrival, as under the kernel's lock.
//
// # Restarted lookups
//
// A rename looks up both names under the mount's lock. Table.BeginLookup cancels such a lookup
// if it stalls. Table.Await then repeats it, which fills the cache for the restarted call.
// The mount also restarts the lookup of a stalled account, if it holds the lock of the domain.
//
// # Gates
//
// A rename takes the mount's lock first and then the locks of its directories. It must
// therefore not start while a slow request holds one of those. Gates holds it back in the
// permission check of its path walk.
//
// # Threads that cannot restart
//
// A second ESTALE would reach the program, and so would the first in a caller such as the
// kernel's NFS server. A thread therefore restarts only if /proc shows it in a suitable system
// call, and it has not received ESTALE in that call. Any other waits under the lock.
//
// # Concurrency
//
// Any goroutine may call a Table or Gates. Each has one mutex, which is not held while waiting.
package restart
