package objstore

// PoolSpace is the space that a pool takes on one OSD, in bytes.
type PoolSpace struct {
	// Logical is the file data in the pool, before compression, of the accounts whose
	// metadata the OSD holds. Every metadata replica counts it.
	Logical int64 `json:"logical"`
	// Stored is the space on the OSD's disk. For the metadata pool it includes the
	// database and the freed space that awaits compaction.
	Stored int64 `json:"stored"`
	// Unconverted is the part of Stored that the OSD has yet to compress or store densely.
	Unconverted int64 `json:"unconverted,omitempty"`
}
