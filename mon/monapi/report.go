package monapi

import (
	"time"

	"pillarbox/objstore"
)

// Report is what an OSD tells with its signs of life.
type Report struct {
	Epoch     uint64 `json:"epoch"` // of the map it goes by
	Total     uint64 `json:"total"` // bytes of its disk
	Free      uint64 `json:"free"`  // bytes the store may still use of it
	Groups    int    `json:"groups"`
	Leads     int    `json:"leads"`
	Degraded  int    `json:"degraded"`            // groups it leads that lack members
	Missing   uint64 `json:"missing"`             // chunks it still has to bring to where they belong
	Lost      uint64 `json:"lost,omitempty"`      // of these, shards that nobody holds, made again from others
	Bad       int    `json:"bad,omitempty"`       // chunks that scrub could not heal
	Unchecked bool   `json:"unchecked,omitempty"` // it has yet to see which these are
	Seen      uint64 `json:"seen,omitempty"`      // while unchecked: chunks that it has been through
	Moved     uint64 `json:"moved,omitempty"`     // bytes of chunks that it has given to others since it started

	Unasked  int      `json:"unasked,omitempty"`  // placement groups that 'pillarbox ship' has not asked for changes for half a minute
	Differ   []string `json:"differ,omitempty"`   // placement groups that scrub found different replicas of, and what differs
	Replaced []string `json:"replaced,omitempty"` // those whose wrong replicas it had replaced

	Receiving int            `json:"receiving,omitempty"` // replicas that wait for a snapshot
	Damaged   []objstore.Ino `json:"damaged,omitempty"`   // files with Bad chunks; at most MaxDamaged
	Failure   string         `json:"failure,omitempty"`   // why it refuses requests

	Quorums []objstore.Quorum `json:"quorums,omitempty"` // of the groups that it leads

	Absent []byte `json:"absent_groups,omitempty"` // a bitmap of the metadata groups of which it has no replica

	// Of the groups that it leads and that were given up: the accounts that await their restore,
	// and the groups that it has yet to check for them.
	Closed        int `json:"closed_accounts,omitempty"`
	ClosedUnknown int `json:"closed_unknown_groups,omitempty"`

	MapFormat int    `json:"map_format,omitempty"` // the newest that it reads; 0 from the first release
	Run       string `json:"run,omitempty"`        // OSDInfo.Run of the process that reports

	Revocation bool `json:"revocation,omitempty"` // it enforces Map.Revoked

	Scrub          *ScrubReport `json:"scrub,omitempty"`
	ReceivingBytes uint64       `json:"receiving_bytes,omitempty"` // of small bodies that the Receiving replicas are known to lack
	MissingBytes   uint64       `json:"missing_bytes,omitempty"`   // of the Missing chunks

	Trash TrashReport `json:"trash,omitzero"`

	Latency *LatencyReport `json:"latency,omitempty"`

	PeerFaults map[int]PeerFaults `json:"peer_faults,omitempty"` // by OSD

	Reachable   []int `json:"reachable,omitempty"`   // probed OSDs of other hosts that respond
	Unreachable []int `json:"unreachable,omitempty"` // probed OSDs of other hosts that do not respond
	Stopping    bool  `json:"stopping,omitempty"`    // it asks to be marked down

	Unrenewed string `json:"unrenewed,omitempty"` // why its certificate cannot be renewed

	Quarantined []string `json:"quarantined,omitempty"` // directories with damaged databases that it has replaced

	// DBTotal and DBFree are Total and Free of the separate database device, if there is one.
	DBTotal uint64 `json:"db_total,omitempty"`
	DBFree  uint64 `json:"db_free,omitempty"`
	DBDir   string `json:"db_dir,omitempty"`

	// By group, in Unix time: the start of the last scrub if it skipped the group, and the last complete check.
	SkippedAt map[uint32]int64 `json:"skipped_at,omitempty"`
	CoveredAt map[uint32]int64 `json:"covered_at,omitempty"`

	Map *objstore.Map `json:"map,omitempty"` // that it goes by, if the monitors have told it an older one since

	Dropped map[string]uint64 `json:"dropped,omitempty"` // what came to its port and was not for it, by reason (package guard)

	Pools map[int]PoolUse `json:"pools,omitempty"` // what it holds of each data pool
	Space *SpaceReport    `json:"space,omitempty"`

	Misplaced int               `json:"misplaced,omitempty"` // of Degraded, groups that are moving and have all replicas meanwhile
	Files     map[uint32]uint64 `json:"files,omitempty"`     // inodes in each group that it leads; nil until they are counted

	FilesChecked map[uint32]uint64  `json:"files_checked,omitempty"` // by group, the epoch at which the last scrub checked its files
	Inconsistent []string           `json:"inconsistent,omitempty"`  // volumes in which that scrub found errors
	ScrubOverdue bool               `json:"scrub_overdue,omitempty"`
	TierStalled  string             `json:"tier_stalled,omitempty"`
	Version      string             `json:"version,omitempty"`
	Bookmark     uint64             `json:"bookmark,omitempty"`   // grows while the OSD writes
	LogEnds      map[uint32]uint64  `json:"log_ends,omitempty"`   // while a server is fenced; see osd.Stats
	BadChunks    []objstore.ChunkID `json:"bad_chunks,omitempty"` // at most MaxDamaged of Bad

	// These are 0 until half of their range is used.
	HighVolume objstore.VolumeID `json:"high_volume,omitempty"`
	HighInode  objstore.Ino      `json:"high_inode,omitempty"`

	NearQuotas []NearQuota    `json:"near_quotas,omitempty"` // the fullest
	Restoring  []objstore.Ino `json:"restoring,omitempty"`   // some of the accounts that a restore has closed

	LargeVolumes []LargeVolume `json:"large_volumes,omitempty"`
}

// LargeVolume is an account or a bucket whose metadata replica takes much of an OSD's disk. The sizes are estimates.
type LargeVolume struct {
	Dir       objstore.Ino `json:"inode"`
	Percent   int          `json:"percent"`
	KeyBytes  uint64       `json:"key_bytes"`
	BodyBytes uint64       `json:"body_bytes"`
}

// MaxDamaged is the most files that a Report lists.
const MaxDamaged = 100

// ScrubReport describes an OSD's last finished scrub and its unfinished one, and the
// state of its repairs.
type ScrubReport struct {
	Ended   time.Time `json:"ended,omitzero"`           // of the last finished scrub
	Skipped int       `json:"skipped_groups,omitempty"` // placement groups that it could not compare

	Started     time.Time `json:"started,omitzero"` // zero if no scrub is unfinished
	Running     bool      `json:"running,omitempty"`
	Groups      int       `json:"groups,omitempty"`
	TotalGroups int       `json:"total_groups,omitempty"`
	Chunks      int       `json:"chunks,omitempty"`
	TotalChunks int       `json:"total_chunks,omitempty"` // 0 until the chunks are counted

	Lost       int    `json:"lost_chunks,omitempty"` // of Report.Bad, chunks that have no good copy; see Report.LostChunks
	Unrepaired string `json:"unrepaired,omitempty"`  // why one of the others is not repaired
}

// LatencyReport has the medians of an OSD's recent probes, in milliseconds.
// A probe with too few results is absent.
type LatencyReport struct {
	Disk  *int64        `json:"disk_ms,omitempty"`  // to write and sync one block
	Peers map[int]int64 `json:"peers_ms,omitempty"` // for another OSD to respond, by its ID
}

// PeerFaults is the latest series of faults in an OSD's heartbeats to a peer.
type PeerFaults struct {
	Outages     int  `json:"outages,omitempty"`      // how often the peer fell silent without a planned stop
	LossPercent int  `json:"loss_percent,omitempty"` // the highest persistent packet loss
	Ended       bool `json:"ended,omitempty"`        // the last fault is over a minute old
}

// PoolUse is what an OSD holds of a data pool.
type PoolUse struct {
	Chunks uint64 `json:"chunks"`
	Bytes  uint64 `json:"bytes"` // as they are on disk: copies and coding included
}

// LostChunks returns how many of the Bad chunks are known to have no good copy. An OSD
// of an earlier release does not establish that, and a failed OSD cannot.
func (r *Report) LostChunks() int {
	if r.Scrub == nil || r.Failure != "" {
		return 0
	}
	return r.Scrub.Lost
}

// TrashReport describes the trash of the groups that an OSD leads.
type TrashReport struct {
	Counting bool   `json:"counting,omitempty"` // Bytes is incomplete
	Bytes    uint64 `json:"bytes,omitempty"`    // of one copy

	HeldBytes uint64 `json:"held_bytes,omitempty"` // the part of Bytes in held accounts

	// After a recent eviction: its time, and when the newest evicted file was deleted.
	Evicted        time.Time `json:"evicted,omitzero"`
	EvictedThrough time.Time `json:"evicted_through,omitzero"`
	// The top directory of the account with the largest excess, and the size that its trash had.
	EvictedAccount      objstore.Ino `json:"evicted_account,omitempty"`
	EvictedAccountBytes uint64       `json:"evicted_account_bytes,omitempty"`

	// DelaySeconds is how much longer than its retention some trash is kept, if that is a day or more.
	DelaySeconds int64 `json:"delay_seconds,omitempty"`

	// ErasureFailure is why the remains of purged mail are still on the OSD's disk.
	ErasureFailure string `json:"erasure_failure,omitempty"`
}

// TrashBytes returns the size of one copy of all trash, or nil if it is unknown.
func (st *Status) TrashBytes() *uint64 {
	var sum uint64
	led := 0
	for _, o := range st.OSDs {
		if r := o.Report; r != nil && !r.Trash.Counting {
			sum, led = sum+r.Trash.Bytes, led+r.Leads
		}
	}
	if led != (&objstore.Map{Pools: st.Pools}).Meta().PGs {
		return nil
	}
	return &sum
}
