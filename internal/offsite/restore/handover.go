package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// checkOneOwner keeps the newest backup from deciding whose mail goes to another account, if any
// earlier one has another person's account at the address.
func (m *merger) checkOneOwner(ctx context.Context, s *source, account rootEntry) error {
	if s.backups == nil || !m.r.opt.At.IsZero() || m.SameOwner {
		return nil
	}
	times, err := s.backups.Times(ctx)
	if err != nil || len(times) < 2 {
		return err
	}
	f := ownerFinder{driver: &driver{opt: m.r.opt}, backups: s.backups, known: map[storedVolume]mailmerge.Owner{}}
	f.opt.Progress, f.opt.Step = noProgress, nil
	newest, err := f.ownerAt(ctx, s.backup.Time)
	if err != nil {
		return err
	}
	m.r.step("checking who had the address")
	for i, at := range slices.Backward(times) {
		m.r.opt.Progress(int64(len(times)-1-i), int64(len(times)))
		switch earlier, err := f.ownerAt(ctx, at); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, errNoSuchPath):
		case err != nil:
			return fmt.Errorf("cannot check who had the address %q in the backup of %s; choose a backup with --at, or add --same-owner if it has had only one owner: %w",
				account.path, at.Local().Format(time.DateTime), err)
		case !mailmerge.SameOwner(earlier, newest, mailmerge.Past{Likely: earlier.ID == newest.ID}):
			return fmt.Errorf("%q: %w; otherwise choose a backup with --at; that of %s has the earlier account", account.path, mailmerge.ErrOtherOwner, at.Local().Format(time.DateTime))
		}
	}
	return nil
}

type storedVolume struct {
	fsid string
	top  objstore.Ino
}

// ownerFinder identifies Options.Account in several backups. It reads each volume once.
type ownerFinder struct {
	*driver
	backups *ship.Backups
	known   map[storedVolume]mailmerge.Owner
}

func (f ownerFinder) ownerAt(ctx context.Context, at time.Time) (owner mailmerge.Owner, _ error) {
	b, err := f.backups.Get(ctx, at)
	if err != nil {
		return owner, err
	}
	s, err := openBackup(ctx, f.backups, b, noProgress)
	if err != nil {
		return owner, err
	}
	account, err := f.findAccount(ctx, s)
	key := storedVolume{s.about.FSID, account.ino}
	if known, found := f.known[key]; err != nil || found {
		return known, err
	}
	err = f.eachEntry(ctx, s, []rootEntry{account}, func(rd *reader, e rootEntry) (err error) {
		owner, err = rd.ownerOf(ctx, e.path, e.ino)
		return err
	})
	if owner.Store = ""; err == nil { // only a store and its restored successors share a location
		f.known[key] = owner
	}
	return owner, err
}
