package ship

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// ClusterSource is a store without a common log. Each volume is backed up as of its own time.
type ClusterSource struct {
	// Walk passes every volume to the sink, and makes the root volume agree with the others.
	Walk func(context.Context, VolumeSink) error
	// ReadChunk reads the stored bytes of a pooled chunk.
	ReadChunk func(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error
	// Journal is the path of a local file that lets an interrupted backup resume.
	Journal string
	// Groups may be nil.
	Groups GroupTracker
}

// VolumeSink collects the volumes of a backup. Calls for different volumes may be concurrent.
type VolumeSink interface {
	// Reuse adds a volume if the previous backup has it with the same stamp.
	Reuse(id objstore.VolumeID, stamp volume.Stamp) bool
	// Put adds a volume with all its bodies. After an error, it may be called with a newer snapshot.
	Put(ctx context.Context, id objstore.VolumeID, stamp volume.Stamp, v LiveVolume) error
	// Amend adds writes that reference no chunks. It must follow all other calls.
	Amend(ctx context.Context, d volume.Delta) error
}

// VolumeReader is a snapshot of one volume. It serves one call at a time.
type VolumeReader interface {
	// Keys calls fn in order with the keys, without the bodies. Fn may keep them.
	Keys(ctx context.Context, fn func(volume.Write) error) error
	// BodyIDs calls fn in order with the small bodies.
	BodyIDs(ctx context.Context, fn func(objstore.ChunkID) error) error
	// Bodies reads a non-empty prefix of ids. A body is empty if a later change has removed it.
	Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error)
}

// LiveVolume is a snapshot of one volume, and the log after it.
type LiveVolume interface {
	VolumeReader
	// Log calls fn with the writes that were committed since the snapshot or the previous call.
	Log(ctx context.Context, fn func(volume.Delta) error) error
}

// WriteClusterBackup is WriteBackup for a ClusterSource. It keeps one catalog entry per volume
// in memory, and the chunk IDs of the volumes that are being read. It does not call opt.Progress.
func WriteClusterBackup(ctx context.Context, src ClusterSource, opt BackupOptions) (*Backup, error) {
	journal, err := openJournal(src.Journal)
	if err != nil {
		return nil, err
	}
	opt.Progress = func(_, _ int64) {}
	b, err := writeBackup(ctx, src.ReadChunk, opt, func(ctx context.Context, w *backupWriter, times []time.Time) error {
		c := &clusterWriter{
			w: w, journal: journal, base: map[objstore.VolumeID]*volumeEntry{},
			done: map[objstore.VolumeID]*volumeEntry{}, tried: map[objstore.VolumeID]*volumeEntry{},
		}
		base, err := c.loadBase(ctx, times)
		if err != nil {
			return err
		}
		if err := c.walk(ctx, src, base, times); err != nil {
			return err
		}
		for _, id := range slices.Sorted(maps.Keys(c.done)) {
			w.draft(*c.done[id])
		}
		w.backup.Time = roundUp(time.Now())
		return nil
	})
	if closeErr := journal.close(err == nil); closeErr != nil {
		opt.Log.Warn("cannot close the backup's journal", "err", closeErr)
	}
	return b, err
}

// clusterWriter implements VolumeSink.
type clusterWriter struct {
	w       *backupWriter
	journal *journal
	base    map[objstore.VolumeID]*volumeEntry

	mu    sync.Mutex // guards the rest, and the results in w
	done  map[objstore.VolumeID]*volumeEntry
	tried map[objstore.VolumeID]*volumeEntry // stored, but without the log that they need
}

func (c *clusterWriter) loadBase(ctx context.Context, times []time.Time) (*Backup, error) {
	base, err := c.w.findBase(ctx, times, time.Now())
	if err != nil {
		return nil, err
	}
	pages, err := fetchAll(ctx, base.pageNames(), c.w.basePage)
	for _, page := range pages {
		for i := range page {
			c.base[page[i].ID] = &page[i]
		}
	}
	return base, err
}

func (c *clusterWriter) Reuse(id objstore.VolumeID, stamp volume.Stamp) bool {
	if c.w.opt.Full || !c.base[id].hasStamp(stamp) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done[id] = c.base[id]
	return true
}

func (c *clusterWriter) Put(ctx context.Context, id objstore.VolumeID, stamp volume.Stamp, v LiveVolume) error {
	w := c.w.branch()
	c.mu.Lock()
	before := c.tried[id]
	c.mu.Unlock()
	if before != nil {
		w.opt.Full = false // this backup has checked the objects
	} else if !w.opt.Full {
		before = c.journal.resume(ctx, w.Backups, id)
	}
	entry, err := w.putLive(ctx, v, volumeEntry{ID: id, Stamp: stamp[:]}, cmp.Or(before, c.base[id]))

	c.mu.Lock()
	defer c.mu.Unlock()
	all := &c.w.backup
	all.Added += w.backup.Added
	if err != nil {
		c.tried[id] = cmp.Or(entry, c.tried[id])
		c.w.orphans = c.w.orphans || w.backup.Added > 0
		return err
	}
	delete(c.tried, id)
	c.done[id] = entry
	all.Parts, all.Bytes, all.Unreadable = append(all.Parts, w.backup.Parts...), all.Bytes+w.backup.Bytes, all.Unreadable+w.backup.Unreadable
	all.UnreadableSum += w.backup.UnreadableSum
	maps.Copy(c.w.copied, w.copied)
	return c.journal.add(entry)
}

func (c *clusterWriter) Amend(ctx context.Context, d volume.Delta) error {
	return c.w.putState(ctx, each(merge([]volume.Delta{d})))
}
