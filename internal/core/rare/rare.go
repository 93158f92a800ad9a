// Package rare counts how often the process takes paths that only faults and races
// reach. A path that a simulator never reaches is a gap in the simulator.
//
// It counts only with the build tag sim. Otherwise Hit compiles to nothing.
package rare

import "sync/atomic"

// Path identifies a rare path.
type Path uint8

// The paths. Their descriptions are in names.
const (
	ReplayAfterFailover Path = iota
	RetryAnswered
	RetryFenced
	UncommittedUndone
	MembersChanged
	VoteWithheld
	LogLost
	TransferInstalled
	TransferOvertaken
	TransferResumed
	InstallResumed
	RemovalResumed
	ReplicaRemoved
	ReplicasDiffer
	Split
	SplitWithPendingChanges
	SplitSkipped
	FlushRolledBack
	FlushPostponed
	FlushSkipsGroup
	FlushAwaited
	FlushFailed
	RemainsErased
	BatchDivided
	WALTornTail
	WALSegmentReused
	WALSegmentCompleted
	WALFailed
	ReplayReplacesEntries
	ChunkAdopted
	ChunkMovedDuringRead
	ChunkRepaired
	ShardRepaired
	OrphansRemoved
	ZoneCompacted
	TrashEvicted
	MetadataDiscarded
	DatabaseSalvaged
	SessionTimedOut
	SessionResumed
	ResumeConflict
	RequestResolved
	ChangesResolved
	DelegationRecalled
	ReplayAwaited
	InodeNumbersSkipped
	ChangesDiscarded
	WritesDiscarded
	ShardsDecoded
	RecallOvertakesGrant
	GroupMirrored
	StandbyCompared
	StandbyStaged
	StandbyGap
	ReadPrefetched
	ControlFilePrefetched
	BodyCached
	DelegationAcquired
	ListingEdited
	BatchOverlapped
	ListingRetained
	ChunkRetained
	BundleRetained
	MailPreserved
	FoldersPrefetched
	FilesPrefetched
	RecallDelayed
	ReaderYields
	AcquireDrains
	HolderPassesRecall
	ListingRefilled
	ExtentsRefilled
	LockAwaitsRecall
	paths
)

var names = [paths]string{
	ReplayAfterFailover:     "a client replays changes to a new leader",
	RetryAnswered:           "a retried request is answered from its result",
	RetryFenced:             "a delayed request arrives after its result was dropped",
	UncommittedUndone:       "a deposed leader undoes uncommitted changes",
	MembersChanged:          "a group changes its members",
	VoteWithheld:            "a replica without its log withholds a vote",
	LogLost:                 "a replica learns that it lost acknowledged entries",
	TransferInstalled:       "a snapshot transfer completes",
	TransferOvertaken:       "the log overtakes a snapshot transfer",
	TransferResumed:         "a snapshot transfer resumes with staged items",
	InstallResumed:          "a start completes the installation of a snapshot",
	RemovalResumed:          "a start continues the removal of a replica",
	ReplicaRemoved:          "an OSD leaves a group",
	ReplicasDiffer:          "a scrub finds replicas that differ",
	Split:                   "a group splits",
	SplitWithPendingChanges: "a group splits with uncommitted changes",
	SplitSkipped:            "a snapshot takes a replica past a split",
	FlushRolledBack:         "a flush is rolled back for lack of space",
	FlushPostponed:          "a flush waits for free space",
	FlushSkipsGroup:         "a flush leaves out a group with uncommitted entries",
	FlushAwaited:            "a change waits for a flush",
	FlushFailed:             "a failed flush or database stops an OSD",
	RemainsErased:           "an erasure pass completes",
	BatchDivided:            "a database batch takes several transactions",
	WALTornTail:             "a start cuts off a torn WAL tail",
	WALSegmentReused:        "the WAL reuses a segment",
	WALSegmentCompleted:     "a start finds a WAL segment without a header",
	WALFailed:               "a write or sync of the WAL fails",
	ReplayReplacesEntries:   "a WAL replay meets entries that a later leader replaced",
	ChunkAdopted:            "a start finds a chunk that was not flushed",
	ChunkMovedDuringRead:    "a read follows a chunk that has moved",
	ChunkRepaired:           "a damaged chunk is repaired from a copy",
	ShardRepaired:           "a damaged shard is rebuilt",
	OrphansRemoved:          "orphaned chunks are removed",
	ZoneCompacted:           "a zone is compacted",
	TrashEvicted:            "trash is evicted for space",
	MetadataDiscarded:       "an OSD discards damaged metadata and rejoins",
	DatabaseSalvaged:        "a damaged database is salvaged",
	SessionTimedOut:         "a leader ends the stream of a silent client",
	SessionResumed:          "a suspended session resumes",
	RequestResolved:         "a client finds that a request without a response was applied",
	ChangesResolved:         "a client finds after its lease has expired that queued changes were committed",
	ResumeConflict:          "a resuming session finds that another client has needed its volume",
	DelegationRecalled:      "a delegation is recalled",
	ReplayAwaited:           "a request waits for the owner's replay",
	InodeNumbersSkipped:     "the inode numbers of an expired owner are retired",
	ChangesDiscarded:        "a lease expires with uncommitted changes",
	WritesDiscarded:         "a lease expires with buffered writes",
	ShardsDecoded:           "a read decodes erasure-coded data",
	GroupMirrored:           "a backup copies a group from a snapshot",
	RecallOvertakesGrant:    "a recall overtakes its grant",
	StandbyCompared:         "a standby compares snapshots",
	StandbyStaged:           "a standby stages a large commit",
	StandbyGap:              "the primary frees a body before the standby has it",
	ControlFilePrefetched:   "a lookup prefetches a control file",
	BodyCached:              "a small body is read from the client's cache",
	DelegationAcquired:      "a client receives a delegation on request",
	ListingEdited:           "a client edits a cached listing",
	BatchOverlapped:         "a client sends a batch while another is in flight",
	ReadPrefetched:          "a read takes a prefetched body from memory",
	ListingRetained:         "a client completes a listing with retained entries",
	ChunkRetained:           "a client reads a retained chunk",
	BundleRetained:          "a client completes a bundle with a retained body",
	MailPreserved:           "a leader preserves mail before an overwrite",
	FoldersPrefetched:       "a bundle includes other folders",
	FilesPrefetched:         "read-ahead fetches several messages in one request",
	RecallDelayed:           "a busy holder delays a recall",
	ReaderYields:            "a reader releases a volume after its command",
	AcquireDrains:           "a request for a delegation waits for changes in flight",
	HolderPassesRecall:      "a leader serves the holder during a recall",
	ListingRefilled:         "a holder lists a directory after lookups",
	ExtentsRefilled:         "a holder fetches extents before a write",
	LockAwaitsRecall:        "a first lock waits for a recall",
}

func (p Path) String() string { return names[p] }

var counts [paths]atomic.Uint64

// Hit counts one pass through a path.
func Hit(p Path) {
	if enabled {
		counts[p].Add(1)
	}
}

// HitIf is Hit if taken is true.
func HitIf(p Path, taken bool) {
	if enabled && taken {
		counts[p].Add(1)
	}
}

// Counts returns the count of every path since the process started, including zeros.
func Counts() map[Path]uint64 {
	all := make(map[Path]uint64, paths)
	for p := range paths {
		all[p] = counts[p].Load()
	}
	return all
}
