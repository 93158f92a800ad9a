// Package chunkio writes and reads the chunks of data pools, and assigns their IDs.
//
// A chunk is an immutable part of a file. Its ID names its pool, and the cluster map places it
// on that pool's OSDs. Chunk I/O therefore needs no leader and no lease. Small bodies that are
// stored with the metadata replicas do not pass through this package.
//
//	Pool           Each OSD stores   A read needs
//	replicated     the whole chunk   one replica
//	erasure-coded  one shard         the data shards of the range, or any K shards
//	external       nothing           the object at the provider
//
// # Writes
//
// Store.Put sends the chunk to all its OSDs in parallel, and follows changes of the map. It
// returns when all of them have synced it. A write quorum is enough if the others have failed
// or take longer than Config.Slow. Their writes then continue in the background for the time
// of one operation. After that, recovery on the OSDs restores the missing copies.
//
// # Reads
//
// Store.Read prefers OSDs on this host, and avoids those that failed recently. If a request
// fails or takes long, it sends another one to the next OSD (a hedged read). If no OSD of the
// current placement has a good copy, it asks Files whether the chunk is still in use:
//
//   - If not, the chunk was freed, and the read fails with Stale.
//   - Otherwise the chunk may not have moved yet, so the read tries all other OSDs.
//
// A long read is divided among the best replicas, if they have no other large read of this client.
//
// A read fails with Corrupt only when every OSD that could have the chunk has responded.
//
// # IDs
//
// An Allocator numbers the chunks of one session. It chooses among unused numbers so that
// consecutive chunks of a file go to different OSDs.
//
// # Concurrency
//
// Any goroutine may call a Store or an Allocator. All mutexes are leaves, except the one that
// is held while Config.OpenExternal runs. Each write has one goroutine for each of its OSDs.
package chunkio
