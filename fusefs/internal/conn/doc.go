// Package conn serves a FUSE connection so that another process can take it over.
//
// A mount lasts as long as any process has a descriptor of its connection. The supervisor holds one
// in a [Keeper], and one worker at a time runs a [Service]. Package journal has the state that
// outlives a worker. "Reload" and "Crash" in docs/design/fuse.md describe the supervisor's side.
//
// # Joining a connection
//
// The kernel sends INIT once. Negotiate answers it, and returns it for all later servers, which
// receive it through a socket (server.go). A new worker first calls CheckFeatures.
//
// # Pausing
//
// Service.Pause has these steps:
//
//  1. Commit once while still serving, which shortens the pause and detects an outage.
//  2. Stop the helper and the caching under delegations, and wait until those entries expire.
//  3. Stop reading requests. New ones wait in the kernel.
//  4. Wait for the requests in progress. A waiting lock request is parked: it gets no response, and
//     the next run executes it again, in this process or the next (run.go).
//  5. Commit again.
//  6. Close the gate of the [Notifier], and wait for the notifications that have passed it.
//
// Steps 4 to 6 can wait, directly or through another host, for a request that is no longer read.
// Each attempt therefore has a time limit, after which the Service serves for a while and returns
// to step 3. A request of an earlier run still gets its response.
//
// # Crashes
//
// Keeper.Resend has the kernel send the unanswered requests again, and marks them so that the
// next worker can refuse the changes among them. Before Linux 6.9 they fail instead, when the crashed
// worker's descriptor is closed. While no worker can start, Keeper.Refuse responds with temporary
// errors, and saves the RELEASE requests for the next one.
//
// # Concurrency
//
// A Service and a Keeper each belong to one goroutine. Any goroutine may call a Notifier. Both
// mutexes are leaves. Each run has go-fuse's goroutines, and one that forwards its last responses.
package conn
