// Package metacache caches the metadata of volumes: names, attributes, directory listings,
// extents and small bodies.
//
// The cache sends no requests. The client asks it first, sends a request to the leader on a
// miss, and offers the response to the cache. docs/design/caching.md gives the reasons.
//
// # Validity
//
// The leader sends an invalidation for each change by another client before that change
// returns. Each cached volume therefore records the lease.Stream on which those invalidations
// arrive, and the cache serves it only while that stream is live.
//
// # Responses that race with changes
//
// A response may be older than a change that the cache learned of while the request was in
// flight. Each volume has a generation, which advances with every invalidation, and at the
// beginning and the end of each of the client's own changes. The client takes a Ticket with the
// current generation before a request, and passes it in with the response:
//
//	Before the request  With the response
//	BeginRead           StoreLookup, StoreAttr, StoreListing, StoreBundle, StoreXattr
//	BeginChange         EndChange
//	BeginLoad           EndLoad
//	BeginNameSet        EndNameSet
//
// The cache stores the response to a read only if the generation has not advanced.
//
// A response can also be newer than the cache, because an invalidation is still on its way.
// The functions named reconcile then drop both versions, so that a program never sees the old
// state after the new one.
//
// # Busy directories
//
// Where several hosts change a directory all the time, the generation always advances during
// a request. Two mechanisms use the log index of each change instead, so they work in any
// order of arrival:
//
//   - Results and invalidations carry new attributes, and the highest index wins (order.go).
//   - A NameSet has all names of a directory, and answers lookups of absent names.
//
// # Local execution
//
// Under a delegation, Execute runs the leader's logic on the cached metadata and stores the
// result. Package writebehind sends the change later.
//
// # Concurrency
//
// Any goroutine may call a Cache. One mutex guards all its state. The exported methods take it,
// and the others need it. Only the mutex of the retained.Cache is taken under it.
package metacache
