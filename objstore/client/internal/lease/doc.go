// Package lease has the values by which the client's components refer to a lease.
// Package session creates them and describes the protocol.
//
// A Stream is the notification stream that carries a lease. Cached metadata and delegations
// record their Stream, and are valid only while it is live.
//
// A Pin ties a change to one lease. If that lease expires first, the change must fail with
// objstore.Fenced, because another client may have changed the file.
package lease
