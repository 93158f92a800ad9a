// Package kernelcache decides what the kernel may cache, and invalidates it.
//
// Each response gives its name and attributes a timeout. A request takes a [Ticket] from the [Cache]
// before it reads the store, and exchanges it for the timeouts afterwards. A timeout is zero if the
// result may have become outdated in between. docs/design/fuse.md has the table of timeouts.
//
// # A single node
//
// The kernel sees every change, and invalidates the affected items itself, so timeouts are long.
// It misses one case: a directory's attributes that are read before a change of its names, and
// arrive after it. Mail servers find new mail by that mtime. BeginChange therefore prevents the caching
// of attributes that overlap a change, and all others last only for Config.DirTimeout.
//
// # A cluster
//
// Another host's change completes only when this kernel no longer has the old state. A [Cluster]
// records each item before the response that lets the kernel cache it:
//
//	Item                          Cached                  The other host waits for
//	A directory's name            Under a lease           Its expiry (Stale)
//	A directory's attributes      Under a lease           Their invalidation (Stale, DropDirs)
//	A file's name and attributes  Under a delegation      Their invalidation or expiry (Forget, Kept)
//	Pages                         Always                  Their invalidation (Drop)
//
// Invalidating a name needs its directory's lock. A request may hold that lock while it waits for
// the other host, so no wait may depend on the invalidation alone. All timeouts are much shorter than
// a lease. The records assume that a response reaches the kernel within a second.
//
// # Sizes
//
// The kernel bounds reads, page faults and appends by its own copy of a file's size. It passes the
// size in a response to the caller, but does not store it if an invalidation, a write or another
// response overlaps the request. [Sizes] therefore keeps bounds of that copy for each open file:
//
//   - Publish announces a larger size before a response carries it, unless the caller's own write has set it.
//   - No notification lowers a size, so the [Helper] sends a SETATTR.
//   - The kernel always stores the size from SETATTR and LINK. ForceReply orders those responses
//     with the announcements.
//
// # Reloads
//
// The next process has no records. Before a reload, SetLeaving ends the caching under delegations,
// and the mount waits until DelegatedUntil. The next process calls Cluster.Inherit and Size.Inherit.
//
// # Concurrency
//
// Any goroutine may call a Cache. All mutexes are leaves. Only Size.turn is held across calls of
// the store and the kernel. Short-lived goroutines send the notifications that could otherwise wait
// for their own request.
package kernelcache
