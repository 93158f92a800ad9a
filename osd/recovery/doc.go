// Package recovery keeps the chunks of one OSD in the state that the cluster map
// and the metadata require.
//
//	Recoverer  copies chunks and shards to the OSDs that lack them (check.go,
//	           replicas.go, shards.go) and repairs damaged local ones (repair.go).
//	           It tracks the chunks to check in backlog.go and checkpoint.go.
//	Collector  removes the chunks and inodes that dead clients left (orphans.go)
//
// Both own their schedule and state. They reach the local OSD and its peers only
// through the interfaces in cluster.go and orphans.go. The schedules run on the
// injected clock; deadlines of requests to peers use real time.
package recovery
