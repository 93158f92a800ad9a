package ship

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
)

const (
	backupPartSize = 256 << 10 // on average
	maxPasses      = 100       // over the log, while chunks are deleted before they are copied
	maxAttempts    = 3         // of a backup whose log the store has discarded
)

// BackupSource is a running store. Picture and ReadLog are those of Source.
type BackupSource interface {
	Picture(ctx context.Context, begin func(from uint64) error, fn func(volume.Write) error) error
	ReadLog(from, upTo uint64, room int) ([]volume.Delta, uint64, error)
	// HoldLog retains the log from a position on.
	HoldLog(from uint64) (release func())
	// CatchUp returns when the log has every change that was made before the call.
	CatchUp(ctx context.Context) error
	// Position returns a position of the log at which the state is consistent,
	// and a time that no change before it exceeds.
	Position() (uint64, time.Time)
	// ReadChunk reads the stored bytes of a pooled chunk.
	ReadChunk(ctx context.Context, id objstore.ChunkID, off uint32, p []byte) error
	// References reports whether a file references a chunk.
	References(id objstore.ChunkID) (bool, error)
}

// BackupOptions configure WriteBackup.
type BackupOptions struct {
	Store pool.Store
	Keys  *seal.MasterKeys
	FSID  string
	About func(ctx context.Context) (json.RawMessage, error)

	// Writer identifies a resource that the caller holds exclusively, such as a
	// locked directory. A backup takes over the lock that this writer left behind.
	Writer string

	// Progress reports the bytes of metadata read, with a total of 0, and then the chunks copied.
	Progress func(done, total int64)
	Log      *slog.Logger
}

// WriteBackup adds a backup of a running store to a location. It exists only once
// WriteBackup has succeeded, but the next call reuses the objects of a failed one.
func WriteBackup(ctx context.Context, src BackupSource, opt BackupOptions) (b *Backup, err error) {
	opt.Store = pool.Owned(opt.Store, "backups of "+opt.FSID)
	err = withLock(ctx, opt.Store, opt.Writer, func(l *lock) error {
		bs, err := createBackups(ctx, opt)
		if err != nil {
			return err
		}
		for attempt := 1; ; attempt++ {
			w := &backupWriter{Backups: bs, src: src, opt: opt, wanted: Lengths{}, copied: Lengths{}, freed: map[objstore.ChunkID]bool{}}
			b, err = w.write(ctx, l)
			if !errors.Is(err, errLogLost) || attempt == maxAttempts {
				return err
			}
			opt.Log.Warn("restarting the backup", "err", err)
		}
	})
	return b, err
}

// createBackups opens or initializes a location, and wraps its key with the newest master key.
func createBackups(ctx context.Context, opt BackupOptions) (*Backups, error) {
	bs, err := OpenBackups(ctx, opt.Store, opt.Keys)
	if errors.Is(err, objstore.NotFound) {
		all, err := listObjects(ctx, opt.Store)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(slices.Collect(maps.Keys(all)), isBackupObject) { // a new key could not read them
			return nil, fmt.Errorf("object %s with the key of the earlier backups is missing; use a new location: %w", ownerName(backupEpoch), objstore.Corrupt)
		}
		key := make([]byte, 32)
		_, _ = rand.Read(key) // never fails
		bs = &Backups{opt.Store, &sealer{key: key}, Mark{ID: NewID(), FSID: opt.FSID, Created: time.Now().UTC().Truncate(time.Second)}}
	} else if err != nil {
		return nil, err
	}
	return bs, putMark(ctx, opt.Store, bs.sealer, opt.Keys, bs.mark)
}

var errLogLost = errors.New("the store has discarded log entries that the backup needs, because its disk is full or it has logged more than 1 GiB")

// backupWriter is one attempt at a backup.
type backupWriter struct {
	*Backups
	src    BackupSource
	opt    BackupOptions
	wanted Lengths // chunks that are yet to be copied
	// freed are the chunks that the log of this pass has freed. The backup's state does not reference them.
	freed map[objstore.ChunkID]bool

	mu     sync.Mutex // guards the rest
	stored inventory
	copied Lengths
	backup Backup
}

func (w *backupWriter) write(ctx context.Context, l *lock) (_ *Backup, err error) {
	if w.stored, err = listObjects(ctx, w.store); err != nil {
		return nil, err
	}
	if err := w.copyStore(ctx); err != nil {
		return nil, err
	}
	b := &w.backup
	index := make(volume.Delta, 0, len(w.copied))
	for id, length := range w.copied {
		index = append(index, volume.Write{Key: volume.BodyKey(id), Value: binary.BigEndian.AppendUint32(nil, length)})
	}
	slices.SortFunc(index, func(a, b volume.Write) int { return bytes.Compare(a.Key, b.Key) })
	if err := w.putParts(ctx, &b.Index, each(index)); err != nil {
		return nil, err
	}
	b.Format = backupFormat
	times := w.stored.times()
	if b.Follows = times[latest(times, b.Time)+1:]; len(b.Follows) > 0 {
		w.opt.Log.Warn("an earlier backup has a later time than this one; check the clock", "earlier", times[len(times)-1], "this", b.Time)
	}
	b.Host, _ = os.Hostname() // informational
	if b.About, err = w.opt.About(ctx); err != nil {
		return nil, err
	}
	content, err := json.Marshal(b)
	if err != nil {
		return nil, err
	}
	if err := l.check(); err != nil {
		return nil, err
	}
	return b, w.sealer.put(ctx, w.store, backupName(b.Time), content)
}

// copyStore writes a checkpoint, the log that makes it consistent, and the chunks.
// If a chunk is deleted before it is copied, the backup advances to a later state.
func (w *backupWriter) copyStore(ctx context.Context) error {
	if err := w.src.CatchUp(ctx); err != nil {
		return err
	}
	pos, release := uint64(0), func() {}
	defer func() { release() }()
	hold := func(from uint64) error { pos, release = from, w.src.HoldLog(from); return nil }
	if err := w.putParts(ctx, &w.backup.Parts, func(add func(volume.Write) error) error { return w.src.Picture(ctx, hold, add) }); err != nil {
		return err
	}
	damaged := map[objstore.ChunkID]bool{}
	for range maxPasses {
		upTo, at := w.src.Position()
		w.backup.Time = roundUp(at)
		if err := w.copyLog(ctx, pos, upTo); err != nil {
			return err
		}
		pos, release = upTo, w.src.HoldLog(upTo)
		maps.DeleteFunc(w.wanted, func(id objstore.ChunkID, _ uint32) bool { return damaged[id] })
		failed, err := w.copyChunks(ctx)
		maps.DeleteFunc(failed, func(id objstore.ChunkID, _ error) bool { return w.freed[id] })
		clear(w.freed)
		if w.backup.Unreadable = len(damaged); err != nil || len(failed) == 0 {
			return err
		}
		if err := w.src.CatchUp(ctx); err != nil {
			return err
		}
		for id, cause := range failed {
			if referenced, err := w.src.References(id); err != nil {
				return err
			} else if referenced {
				damaged[id] = true
				w.opt.Log.Error("a damaged chunk is missing from the backup", "chunk", id.String(), "err", cause)
			}
		}
		if err := w.src.CatchUp(ctx); err != nil { // References may have seen changes that were not yet durable
			return err
		}
	}
	return fmt.Errorf("large files are deleted faster than the backup can copy them: %w", objstore.Unavailable)
}

func (w *backupWriter) copyLog(ctx context.Context, from, upTo uint64) error {
	for from < upTo {
		deltas, next, err := w.src.ReadLog(from, upTo, PartSize)
		if errors.Is(err, objstore.NotFound) {
			return errLogLost
		}
		if err != nil || next == from {
			return err
		}
		for _, write := range slices.Concat(deltas...) {
			if id, ok := volume.ParseFreedChunk(write.Key); ok && write.Value != nil {
				w.freed[id] = true
			}
		}
		if err := w.putParts(ctx, &w.backup.Parts, each(merge(deltas))); err != nil {
			return err
		}
		from = next
	}
	return nil
}

func each(d volume.Delta) func(add func(volume.Write) error) error {
	return func(add func(volume.Write) error) error {
		for _, w := range d {
			if err := add(w); err != nil {
				return err
			}
		}
		return nil
	}
}

// endsPart decides by a key's hash whether a part ends after it. Boundaries then
// stay in place when other keys change, and unchanged parts keep their names.
func endsPart(w volume.Write) bool {
	sum := sha256.Sum256(w.Key)
	return int(binary.BigEndian.Uint32(sum[:])%backupPartSize) < len(w.Key)+len(w.Value)
}

// putParts stores the writes that produce adds, appends the parts to names, and
// notes the chunks that they reference.
func (w *backupWriter) putParts(ctx context.Context, names *[]string, produce func(add func(volume.Write) error) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers)
	var part volume.Delta
	size, done := 0, 0
	flush := func() error {
		if err := errors.Join(ctx.Err(), part.Extents(w.want)); err != nil {
			return err
		}
		content := part.AppendTo(nil)
		name := w.sealer.backupPartName(content)
		*names, part, size, done = append(*names, name), nil, 0, done+size
		g.Go(func() error { return w.put(ctx, name, func() ([]byte, error) { return content, nil }) })
		w.opt.Progress(int64(done), 0)
		return nil
	}
	err := produce(func(write volume.Write) error {
		part = append(part, write)
		if size += len(write.Key) + len(write.Value); size >= PartSize || endsPart(write) {
			return flush()
		}
		return nil
	})
	if err == nil && len(part) > 0 {
		err = flush()
	}
	return cmp.Or(g.Wait(), err)
}

// want notes the pooled chunks of a file. Only the extents tell the length of an unencrypted one.
func (w *backupWriter) want(extents []objstore.Extent) {
	for _, e := range extents {
		length := e.ChunkOff + e.Len
		if e.Chunk.Sealed() {
			length = 0
		}
		if have, ok := w.copied[e.Chunk]; e.Kind == objstore.Pooled && (!ok || have < length) {
			w.wanted[e.Chunk] = max(w.wanted[e.Chunk], length)
		}
	}
}

// copyChunks copies the wanted chunks, and returns those that are deleted or damaged.
func (w *backupWriter) copyChunks(ctx context.Context) (map[objstore.ChunkID]error, error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers)
	failed, done, total := map[objstore.ChunkID]error{}, int64(0), int64(len(w.wanted))
	// The order of IDs is roughly the order on disk.
	for _, id := range slices.SortedFunc(maps.Keys(w.wanted), func(a, b objstore.ChunkID) int {
		return cmp.Or(cmp.Compare(a.Ino, b.Ino), cmp.Compare(a.Index, b.Index))
	}) {
		length := w.wanted[id]
		g.Go(func() error {
			var readErr error
			err := w.put(ctx, bodyName(id, length), func() (b []byte, _ error) {
				b, readErr = w.readChunk(ctx, id, length)
				return b, readErr
			})
			w.mu.Lock()
			defer w.mu.Unlock()
			switch {
			case objstore.Gone(readErr) || errors.Is(readErr, objstore.Corrupt):
				failed[id] = readErr
			case err != nil:
				return err
			default:
				w.copied[id] = length
			}
			done++
			w.opt.Progress(done, total)
			return nil
		})
	}
	clear(w.wanted)
	return failed, g.Wait()
}

func (w *backupWriter) readChunk(ctx context.Context, id objstore.ChunkID, length uint32) ([]byte, error) {
	read := func(off uint32, p []byte) error { return w.src.ReadChunk(ctx, id, off, p) }
	if id.Sealed() {
		return seal.ReadStored(read)
	}
	b := make([]byte, length)
	return b, read(0, b)
}

// put uploads an object unless the location has it, and counts its size.
func (w *backupWriter) put(ctx context.Context, name string, content func() ([]byte, error)) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	w.mu.Lock()
	size, stored := w.stored[name]
	w.backup.Bytes += size
	w.mu.Unlock()
	if stored {
		return nil
	}
	b, err := content()
	if err != nil {
		return err
	}
	if b, _, err = w.sealer.seal(name, b); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, objectTime)
	defer cancel()
	if err := w.store.Put(ctx, name, b); err != nil {
		return fmt.Errorf("write object %s: %w", name, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.backup.Bytes += int64(len(b))
	w.backup.Added += int64(len(b))
	return nil
}
