// Package retained keeps the large parts of earlier responses, so that a client does not fetch
// them again after another host has made a small change to a mailbox.
//
// Retained data outlives invalidations and may be arbitrarily old. It therefore never decides
// which names or extents exist. It only supplies contents that the leader has identified:
//
//	Data                     Identified by
//	Blocks of a listing      Their SHA-256 digest (listings.go, blocks.go)
//	Chunks of control files  Their ID in the file's extents (chunks.go)
//	Bodies of a bundle       Their ID in the new bundle (bundles.go)
//
// A request for a listing or a bundle carries an offer, which describes the data that the client
// has. The leader executes the request as usual, and omits the matching parts from its response.
// The client puts them back, so the layers above see the leader's whole response. The leader keeps
// no state for this, and one that ignores offers sends everything.
//
// An offer holds its own references, so the Cache may evict anything at any time.
package retained
