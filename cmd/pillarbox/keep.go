package main

import (
	"context"
	"fmt"
	"log/slog"

	"pillarbox/objstore"
	"pillarbox/objstore/keep"
)

// Large bodies of a store that is shipped lie here until they are outside. Programs
// that do not know of it would look for them outside only, so store.json has a format
// of its own from the first such body on, until the store is closed with none left.

// startKeeping says where large bodies go: on this disk first, where fsync promises
// no more than that.
func (s *stack) startKeeping(opt upOptions, log *slog.Logger) {
	s.kept.Store(s.dir.info.Format >= keptStoreFormat)
	o := keep.Options{Disk: s.osd, Open: s.openPool(opt.pools), Before: s.osd.KeptUse().Chunks > 0, Log: log}
	if s.ship.state != nil && opt.ship.durability == durabilityLocal {
		o.First = func() error { return s.noteKept(true) }
	}
	if s.ship.state != nil {
		o.Ready = func() error { return s.ship.Ready() }
	}
	s.keeper = keep.New(o)
}

// endKeeping lets programs of before open a store that was closed, if they can.
func (s *stack) endKeeping() error {
	if s.osd.KeptUse().Chunks > 0 {
		return nil
	}
	return s.noteKept(false)
}

func (s *stack) noteKept(kept bool) error {
	if s.kept.Load() == kept {
		return nil
	}
	info := *s.dir.info
	if info.Format = sealedStoreFormat; kept {
		info.Format = keptStoreFormat
	}
	err := s.dir.saveInfo(&info) // others read dir.info
	if err == nil {
		s.kept.Store(kept)
	}
	return err
}

// refused says which bodies the provider does not take, by account and inode: of the
// first, which mostly tells of all.
func (s *stack) refused(ctx context.Context) error {
	if s.keeper == nil {
		return nil
	}
	list := s.keeper.Refused()
	if len(list) == 0 {
		return nil
	}
	first := list[0]
	account, err := s.fs.PathOf(ctx, objstore.VolumeRoot(first.Chunk.Ino.Volume()))
	if err != nil {
		account = fmt.Sprint("volume ", first.Chunk.Ino.Volume())
	}
	return objstore.PoolRefused.Errorf("the provider rejected %d large bodies, which exist only on this disk; the first is inode %d in %s: %w",
		len(list), uint64(first.Chunk.Ino), account, first.Err)
}
