package restore

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/offsite/export"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// An erasure and a restore of one account exclude each other. Each first writes, and then looks for the other:
//
//	The restore takes the account's lock, and marks a new account as the successor of the earlier one.
//	It then reads the store's erasures again, and stops if one has the account.
//
//	The erasure writes its record. It then takes the lock of each account that it removes, and
//	finally looks for new successors, which it removes too.
//
// A copy in another place has a note instead of the mark; see exportCopy.

var errErasedSince = errors.New("was erased while this command ran")

// erasuresSince returns the erasures that have begun since loadErasures. A restore to a mount asks that mount.
func (r *driver) erasuresSince(ctx context.Context, s *source) (list ship.Erasures, err error) {
	destination := r.opt.To
	if r.opt.Merge != nil {
		destination = r.opt.Merge.Mount.Root()
	}
	if r.opt.IncludeErased {
		return nil, nil
	} else if mount, elsewhere := mountpoint.OfStore(destination); destination != "" && elsewhere == nil {
		list, err = adminapi.Unpack(adminapi.Erasures.Call(ctx, adminapi.MountAt(mount), adminapi.None{}))
	} else if s.backups != nil {
		list, err = s.backups.Erasures(ctx)
	}
	if err != nil && !trash.IsOutOfReach(err) {
		return nil, fmt.Errorf("look for new erasures: %w", err)
	}
	return list.Where(func(e ship.Erasure) bool { return e.InForce() && !e.KeyOnly && !r.opt.Erasures.Has(e.ID) }), nil
}

// checkNotErased takes an account or a directory above accounts.
func (rd *reader) checkNotErased(ctx context.Context, entry rootEntry) error {
	list, err := rd.r.erasuresSince(ctx, rd.from)
	if err != nil || len(list) == 0 {
		return err
	}
	dir, err := rd.fs.GetAttr(ctx, entry.ino)
	erases := func(e ship.Erasure) bool { return e.Erases(dir, entry.path) }
	if objstore.Gone(err) { // the backup was rewritten without it
		erases = func(e ship.Erasure) bool {
			return slices.ContainsFunc(e.Dirs, func(id objstore.Identity) bool { return id.Ino == entry.ino })
		}
	} else if err != nil {
		return err
	}
	if slices.ContainsFunc(list, erases) {
		return fmt.Errorf("%q %w", entry.path, errErasedSince)
	}
	return nil
}

// unlessErased calls restore for an entry of a merge. It skips an erased one, unless the admin has named that.
func (m *merger) unlessErased(ctx context.Context, rd *reader, e rootEntry, restore func() (string, error)) (path string, err error) {
	path = e.place
	if err = rd.checkNotErased(ctx, e); err == nil {
		path, err = restore()
	}
	intoOther := m.r.opt.Account != "" || m.Folder.Account(path) != path
	if err == nil && intoOther && !m.DryRun {
		return path, rd.checkCopy(ctx, e, m.Folder.Account(path))
	}
	if !errors.Is(err, errErasedSince) || mountpoint.Within(m.Mount.Path, path) {
		return path, err
	}
	if m.found = true; e.ino.IsVolumeRoot() {
		m.r.result.Erased++
	}
	return path, nil
}

// checkCopy follows the copy of an account's mail to a place that its erasure does not reach.
func (rd *reader) checkCopy(ctx context.Context, account rootEntry, place string) error {
	err := rd.checkNotErased(ctx, account)
	if errors.Is(err, errErasedSince) {
		return fmt.Errorf("%w; remove the restored mail from %q", err, place)
	}
	return err
}

// dropIfErased removes an account that a restore has only just begun.
func dropIfErased(to export.Target, failure error) error {
	if errors.Is(failure, errErasedSince) && !export.IsLostAccount(to.Dir) {
		return errors.Join(failure, os.RemoveAll(to.Dir))
	}
	return failure
}

// warnOfErasures follows the restore of a whole store.
func (r *driver) warnOfErasures(ctx context.Context, s *source) {
	if list, _ := r.erasuresSince(ctx, s); len(list) > 0 { // its first backup there asks again
		r.opt.Log.Warn("accounts were erased during the restore, and the restored store may have them; repeat 'pillarbox erase' there", "erasure", list[0].ID)
	}
}

// errRewritten means that a backup no longer has accounts of which a restore has read a part.
var errRewritten = errors.New("an erasure has removed accounts from the backup while it was read; repeat the command")

// follow returns the manifest with which a read continues after a failure, or the error that ends it.
func (s *source) follow(ctx context.Context, b *ship.Backup, failure error) (*ship.Backup, error) {
	now := s.backups.Rewritten(ctx, b, failure)
	switch {
	case now == nil:
		return nil, failure
	case len(s.volumes) > 0:
		return s.backups.Select(ctx, now, s.volumes...)
	}
	for _, id := range now.Erased[len(b.Erased):] {
		if s.cut == nil || !slices.Contains(s.cut.Erasures, id) {
			return nil, errRewritten
		}
	}
	return now, nil
}
