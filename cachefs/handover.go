package cachefs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
)

// A mount can outlive its process. After a planned hand-over the next FS receives a
// State. After a crash it knows only which files are open.

// handoverRequests is how many requests a hand-over has in flight.
const handoverRequests = 32

// State is what an FS passes to its successor. It crosses releases as JSON.
type State struct {
	Volumes  []objstore.VolumeID `json:"volumes"`  // in use on this host
	Unlinked []objstore.Ino      `json:"unlinked"` // to purge when they are no longer open
	Held     []objstore.Ino      `json:"held"`     // to purge when the kernel forgets them

	// These have names in the kernel, which need not look them up again.
	ControlFiles []objstore.Ino `json:"control_files,omitempty"`
	MapLogs      []objstore.Ino `json:"map_logs,omitempty"`
	ListLogs     []objstore.Ino `json:"list_logs,omitempty"`

	ReplacedMdboxFiles []objstore.Ino `json:"replaced_mdbox_files,omitempty"`
}

// HandleState is what the successor needs to know about a handle.
type HandleState struct {
	Failed bool // it lost data or a lock
	Untold bool // its volume lost changes, which its next fsync must report
	New    bool // the file has been open since its creation

	ControlFile bool // see Handle.IsControlFile
	MapLog      bool // see Handle.IsMapLog
}

// State describes the handle.
func (h *Handle) State() HandleState {
	times, _ := h.f.fs.lost(h.f.ino.Volume())
	s := HandleState{Failed: h.fenced() != nil, Untold: h.lost.Load() != times, New: h.f.isNew.Load(), ControlFile: h.IsControlFile(), MapLog: h.IsMapLog()}
	h.f.mu.Lock()
	defer h.f.mu.Unlock()
	lostOwnChange := s.Untold && h.changes.Load() > 0
	s.Failed = s.Failed || h.told != h.f.losses || lostOwnChange
	return s
}

// Commit stores all buffered writes, including those of unlinked files, and purges the
// queued inodes. The FS remains usable.
func (fs *FS) Commit(ctx context.Context) error {
	var g errgroup.Group
	g.SetLimit(handoverRequests)
	for _, f := range fs.table.all() {
		if !f.isDirty() {
			continue
		}
		g.Go(func() error {
			// The handles of a fenced file report that themselves.
			if err := f.flush(ctx, objstore.Committed); err != nil && !errors.Is(err, objstore.Fenced) {
				return fmt.Errorf("flush inode %v: %w", f.ino, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	_ = fs.purger.round(ctx) // what fails stays queued, and Suspend passes it on
	return nil
}

// Suspend ends an FS that has been idle since Commit. Unlike Close, it keeps the unlinked
// files that are open. It does not wait for calls into the Kernel, which may stay
// blocked, so the process must exit afterwards.
func (fs *FS) Suspend() *State {
	fs.ahead.close()
	s := &State{}
	if err := fs.purger.stop(); err != nil {
		for _, inos := range fs.purger.queue {
			s.Unlinked = append(s.Unlinked, inos...)
		}
	}
	return s
}

// Describe completes the State that Suspend returned. The store must be closed, because
// other hosts can unlink open files until then.
func (fs *FS) Describe(s *State) {
	s.Volumes = fs.Known(func(objstore.VolumeID) bool { return true })
	s.Held = fs.table.forgetAll()
	kinds := fs.mutable.byKind()
	s.ReplacedMdboxFiles = kinds[replacedMdboxData]
	if s.MapLogs = kinds[mapLog]; fs.throughControl.Load() {
		s.ControlFiles, s.ListLogs = kinds[controlFile], kinds[listLog]
	}
	for _, f := range fs.table.all() {
		if f.isOrphan() {
			s.Unlinked = append(s.Unlinked, f.ino)
		}
	}
}

// Reopen returns a handle for a file that the previous process had open. It sends no
// request; the first use loads the file's attributes. A failed handle is fenced.
func (fs *FS) Reopen(ino objstore.Ino, s HandleState) (*Handle, error) {
	f, err := fs.acquire(ino)
	if err != nil {
		return nil, err
	}
	fs.touch(ino.Volume())
	f.changes.Add(1)
	f.xattr.Store(1)
	f.isNew.Store(s.New)
	if s.MapLog {
		fs.mutable.set(ino, mapLog)
	} else if s.ControlFile {
		fs.mutable.set(ino, controlFile)
	}
	h := &Handle{f: f, stream: new(stream), born: f.fences.Load()}
	h.editor.exempt = s.New
	if s.Failed {
		h.born--
		if fs.shared.kernel() == nil { // a cluster's opens wait for Recover to drop the pages
			fs.refused.Store(ino, true)
		}
	}
	times, _ := fs.lost(ino.Volume())
	if s.Untold {
		times--
	}
	h.lost.Store(times)
	return h, nil
}

// Resume continues after a planned hand-over. Call it after Reopen.
func (fs *FS) Resume(s *State) {
	for _, vol := range s.Volumes {
		fs.touch(vol)
	}
	for kind, inos := range map[fileKind][]objstore.Ino{controlFile: s.ControlFiles, mapLog: s.MapLogs, listLog: s.ListLogs, replacedMdboxData: s.ReplacedMdboxFiles} {
		for _, ino := range inos {
			fs.mutable.set(ino, kind)
		}
	}
	for _, ino := range s.Held {
		fs.table.hold(ino)
	}
	for _, ino := range s.Unlinked {
		fs.orphaned(ino, objstore.ModeRegular)
	}
}

// Recover continues after a crash. Call it after Reopen. In a cluster it drops the kernel's
// pages, and subscribes in the background to the volumes with open files.
func (fs *FS) Recover() {
	vols := map[objstore.VolumeID]struct{}{}
	var inos []objstore.Ino
	for _, f := range fs.table.all() {
		f.recovered.Store(true)
		inos, vols[f.ino.Volume()] = append(inos, f.ino), struct{}{}
	}
	if fs.shared.kernel() == nil {
		return
	}
	fs.dropPages(inos...)
	fs.wg.Go(func() {
		var g errgroup.Group
		g.SetLimit(handoverRequests)
		for _, vol := range slices.Sorted(maps.Keys(vols)) {
			g.Go(func() error {
				if _, err := fs.GetAttr(fs.base, objstore.VolumeRoot(vol)); !objstore.Gone(err) {
					return err
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			fs.log.Warn("cannot subscribe to the accounts that were in use before the crash", "err", err)
		}
	})
}

// lostItsName reports whether a file that was open at a crash is unlinked.
func (f *file) lostItsName() bool {
	if !f.recovered.Load() {
		return false
	}
	a, err := f.fs.store.GetAttr(f.fs.base, f.ino)
	return err == nil && a.Nlink == 0
}
