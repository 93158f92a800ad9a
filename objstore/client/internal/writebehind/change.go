package writebehind

import (
	"bytes"
	"math"
	"slices"
	"time"

	"pillarbox/objstore"
)

// change is an acknowledged change that may not be committed yet.
type change struct {
	state     changeState
	op        objstore.Change
	pos       uint64 // position in the group's queue
	seq       uint64 // request number
	timestamp int64  // the time that the change has stored in its inodes
	queuedAt  time.Time
	index     uint64 // in the leader's log, or unknownIndex

	// The acknowledged result, which the leader must reproduce.
	ino    objstore.Ino
	nextID uint64 // 0 if the leader executed the change

	confirmers int // batches whose response has confirmed nextID, or still can

	inodes []objstore.Ino // that a local change may have altered

	bytes   int  // of file data or of an extended attribute
	hasBody bool // the client assigned chunk IDs to small bodies
}

// unknownIndex is above every log index.
const unknownIndex = math.MaxUint64

// replayable reports whether a change affects only one volume and has the same result when
// it is replayed. Other changes wait for their commit.
func replayable(ch objstore.Change) bool {
	if ch.Volume() == objstore.RootVolume {
		return false
	}
	switch ch := ch.(type) {
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.SetXattr, objstore.RemoveXattr:
		return true
	case objstore.SetAttr:
		return ch.Set&objstore.SetCtime == 0
	case objstore.Write:
		return dataSize(ch) <= maxBytes/32
	}
	return false
}

// Local reports whether the holder of a delegation may execute a change.
func Local(ch objstore.Change, level objstore.Promise) bool {
	return replayable(ch) && (level != objstore.Ordered || !usesDataPool(ch))
}

// affectsData reports whether a change can alter the extents of its inode.
func affectsData(ch objstore.Change) bool {
	switch ch.(type) {
	case objstore.Link, objstore.Remove, objstore.Rename:
		return false
	case objstore.Create, objstore.SetAttr, objstore.Write, objstore.Share, objstore.MoveChunk, objstore.Pack, objstore.SetXattr,
		objstore.RemoveXattr, objstore.Purge, objstore.ReserveVolume, objstore.InitVolume, objstore.AttachVolume, objstore.SealVolume,
		objstore.DropVolume, objstore.PendVolume, objstore.Reparent, objstore.FreeChunks, objstore.EmptyTrash, objstore.Preserve, objstore.EncryptBodies,
		objstore.PutFile, objstore.RemoveFile:
	}
	return true
}

// Independent reports whether a change and those in flight beside it cannot depend on each other.
func Independent(ch objstore.Change) bool {
	switch ch.(type) {
	case objstore.Purge, objstore.FreeChunks:
		return true
	}
	return false
}

// usesDataPool reports whether a change refers to chunks in a data pool.
func usesDataPool(ch objstore.Change) bool {
	w, ok := ch.(objstore.Write)
	return ok && slices.ContainsFunc(w.Extents, func(e objstore.Extent) bool { return e.Kind == objstore.Pooled })
}

func dataSize(w objstore.Write) (n int) {
	for _, e := range w.Extents {
		n += len(e.Data)
	}
	return n
}

// extentOverhead bounds the encoded size of an extent without its data.
const extentOverhead = 64

// clone returns a replayable change that shares no memory with the caller, and its size.
func clone(ch objstore.Change) (_ objstore.Change, size int) {
	switch ch := ch.(type) {
	case objstore.Write:
		ch.Extents = slices.Clone(ch.Extents)
		for i := range ch.Extents {
			ch.Extents[i].Data = bytes.Clone(ch.Extents[i].Data)
		}
		return ch, dataSize(ch) + extentOverhead*len(ch.Extents)
	case objstore.SetXattr:
		ch.Value = bytes.Clone(ch.Value)
		return ch, len(ch.Value)
	case objstore.Create, objstore.Link, objstore.Remove, objstore.Rename, objstore.RemoveXattr, objstore.SetAttr:
		// These contain no slices.
	}
	return ch, 0
}
