package mdbox

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

const (
	// idGap keeps the number of a new file away from those that deliveries take until the rebuild.
	idGap     = 1000
	lockRetry = 50 * time.Millisecond
)

// WhileLocked keeps deliveries from appending to the storage files, so that they create new ones. Otherwise
// one could write to a file that has lost its name, or a rebuild could add its message a second time.
// The new files are not locked, so that can still happen: see Survey.Doubled.
func (s *Storage) WhileLocked(ctx context.Context, fn func() error) error {
	return onmount.InDir(s.Mount.Root(), s.Path, func(dir *os.File) error {
		names, err := s.list(ctx)
		if err != nil {
			return err
		}
		for _, name := range slices.DeleteFunc(names, func(name string) bool { return !isLiveName(name) }) {
			f, err := onmount.OpenAt(dir, name, unix.O_RDONLY)
			if onmount.IsMissing(err) {
				continue
			} else if err != nil {
				return err
			}
			defer func() { _ = f.Close() }() // it was only locked
			if err := lock(ctx, f); err != nil {
				return &os.PathError{Op: "lock", Path: f.Name(), Err: err}
			}
		}
		return fn()
	})
}

func lock(ctx context.Context, f *os.File) error {
	for {
		if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) {
			return err
		} else if err := wait.Sleep(ctx, lockRetry); err != nil {
			return err
		}
	}
}

// Repair needs a survey from inside WhileLocked, and a rebuild must follow it there.
// Lost reports that the map lists messages whose text is nowhere.
func (v *Survey) Repair(ctx context.Context) (lost bool, _ error) {
	v.merged += len(v.Doubled())
	present := map[string]bool{} // in an earlier run's files, for example
	for _, f := range v.usable {
		if f != nil && len(v.places[f.id]) == 0 {
			for _, r := range f.Records {
				present[r.GUID()] = true
			}
		}
	}
	err := v.Mount.Store.Change(ctx, v.Path, func(dir mailmerge.Dir) error {
		for _, f := range v.damaged {
			if err := dir.Rename(ctx, f.name, dboxfile.BrokenName(f.name, uint64(f.attr.Ino))); err != nil {
				return err
			}
		}
		next := v.highestID() + idGap
		for _, id := range v.unusable() {
			records, complete, err := v.listedIn(id)
			if err != nil {
				return err
			}
			lost, records = lost || !complete, slices.DeleteFunc(records, func(r dboxfile.Record) bool { return present[r.GUID()] })
			if len(records) == 0 {
				continue
			}
			if err := v.create(ctx, dir, nameOf(next), records); err != nil {
				return err
			}
			next++
		}
		return dir.Sync(ctx)
	})
	return lost, err
}

// knownIDs returns the numbers of the files that the mount or the map has. Some occur twice.
func (v *Survey) knownIDs() []uint32 {
	return slices.Concat(slices.Collect(maps.Keys(v.usable)), slices.Collect(maps.Keys(v.remains)), v.unusable())
}

func (v *Survey) highestID() uint32 {
	return slices.Max(append(v.knownIDs(), v.index.HighestFile, v.highestEarlierID()))
}

func (v *Survey) highestEarlierID() uint32 {
	highest := v.Mapped.HighestFile
	for name := range v.Earlier {
		id, _ := idOf(name)
		highest = max(highest, id)
	}
	return highest
}

// listedIn returns the best text of each message that the map has in an unusable file.
func (v *Survey) listedIn(id uint32) (records []dboxfile.Record, complete bool, _ error) {
	taken, complete := map[string]bool{}, true
	for _, p := range v.places[id] {
		if !p.IsUsed() {
			continue
		}
		r, found := v.recordOf(p, taken)
		if !found {
			complete = false
			continue
		}
		if versions, err := v.versionsOf(id, r); err != nil {
			return nil, false, err
		} else if len(versions) > 0 {
			r = versions[0]
		}
		taken[r.GUID()], records = true, append(records, r)
	}
	return records, complete, nil
}

// recordOf finds a record by its place, or by its size if the file's bytes have shifted.
func (v *Survey) recordOf(p doveadm.Place, taken map[string]bool) (dboxfile.Record, bool) {
	if earlier := v.earlier[p.File]; earlier != nil {
		if r, found := earlier.at(p); found && v.Shown[r.GUID()] {
			return r, true
		}
	}
	for _, f := range slices.Backward(v.remains[p.File]) {
		if r, found := f.at(p); found {
			return r, true
		}
	}
	for _, f := range slices.Backward(v.remains[p.File]) {
		for _, r := range f.Records {
			if r.Size == p.Size && !taken[r.GUID()] && v.isNewer(f, r) {
				return r, true
			}
		}
	}
	return dboxfile.Record{}, false
}

// create gives a new file the owner and the rights of the directory.
func (v *Survey) create(ctx context.Context, dir mailmerge.Dir, name string, records []dboxfile.Record) error {
	like, err := onmount.Lstat(v.Path)
	if err != nil {
		return err
	}
	now := time.Now().UnixNano()
	out, err := dir.Stage(ctx, name, objstore.Attr{Mode: objstore.ModeRegular | like.Mode&0o666, Uid: like.Uid, Gid: like.Gid, Atime: now, Mtime: now})
	if err != nil {
		return err
	}
	defer out.Close()
	to := &appender{write: func(p []byte, offset uint64) error { return out.Write(ctx, p, offset) }}
	if err := dboxfile.Write(to, time.Now(), records); err != nil {
		return err
	} else if err := out.Finish(ctx); err != nil {
		return err
	}
	return out.Link(ctx)
}

// appender implements io.Writer.
type appender struct {
	write  func(p []byte, offset uint64) error
	offset uint64
}

func (a *appender) Write(p []byte) (int, error) {
	if err := a.write(p, a.offset); err != nil {
		return 0, err
	}
	a.offset += uint64(len(p))
	return len(p), nil
}
