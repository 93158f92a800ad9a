package shipping

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/offsite/export"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// restoreAccount writes the files of one account into a directory. It decrypts them
// through a temporary store that holds only the root volume and that account.
func (r *rebuild) restoreAccount(ctx context.Context, s *snapshot) (err error) {
	if err := export.CheckEmpty(r.opt.To); err != nil {
		return err
	}
	top, err := r.findAccount(ctx, s)
	if err != nil {
		return err
	}
	if s.selectVolumes != nil {
		if s, err = s.selectVolumes(ctx, objstore.RootVolume, top.Volume()); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp("", "pillarbox-restore-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	quiet := slog.New(slog.DiscardHandler) // the other accounts are missing on purpose
	opt := osd.Options{Dir: dir, Map: detachedMap(s.about.Map), Log: quiet}
	o, err := r.loadOSD(ctx, s, opt, func(d volume.Delta) volume.Delta { return ofVolumes(d, objstore.RootVolume, top.Volume()) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	in, err := takeInventory(ctx, o, r.keys)
	if err != nil {
		return err
	}
	if err := r.fetchChunks(ctx, s, in, in.available(), o.PutChunk); err != nil {
		return err
	}
	if err := r.recoverChunks(ctx, in, o.PutChunk); err != nil {
		return err
	}
	r.countLost(in)
	st, err := stack.Open(ctx, stack.Backend{Map: opt.Map, Session: s.about.Session + 1, OSDs: client.Embedded(o)}, stack.Options{KeyFile: r.opt.KeyFile, Log: quiet})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	r.result.Account, err = export.Tree(ctx, st.FS, top, r.opt.To)
	if err == nil {
		r.result.LostFiles = len(r.result.Account.Damaged)
	}
	return err
}

// openVolumes is openBackup for a restore that reads only some volumes.
func (r *rebuild) openVolumes(ctx context.Context, backups *ship.Backups, b *ship.Backup, vols ...objstore.VolumeID) (*snapshot, error) {
	selected, err := backups.Select(ctx, b, vols...)
	if err != nil {
		return nil, err
	}
	s, err := r.openBackup(ctx, backups, selected)
	if err == nil && len(b.Catalog) > 0 {
		s.selectVolumes = func(ctx context.Context, vols ...objstore.VolumeID) (*snapshot, error) {
			return r.openVolumes(ctx, backups, b, vols...)
		}
	}
	return s, err
}

// findAccount reads the root volume, and returns the account's top directory.
func (r *rebuild) findAccount(ctx context.Context, s *snapshot) (objstore.Ino, error) {
	var root volume.MapView
	if err := r.read(ctx, s, func(d volume.Delta) error { root.Apply(ofVolumes(d, objstore.RootVolume)); return nil }); err != nil {
		return 0, err
	}
	ino, path := objstore.VolumeRoot(objstore.RootVolume), ""
	for name := range strings.FieldsFuncSeq(r.opt.Account, func(c rune) bool { return c == '/' }) {
		if ino.Volume() != objstore.RootVolume {
			return 0, fault.Usage.Errorf("%q is inside an account; restore the account %q", r.opt.Account, path)
		}
		e, err := volume.Lookup(&root, ino, name)
		if path += "/" + name; errors.Is(err, objstore.NotFound) {
			return 0, fmt.Errorf("%q did not exist at that time; give the path below the mount point, such as example.org/alice: %w", path, objstore.NotFound)
		}
		if err != nil {
			return 0, err
		}
		ino = e.Ino
	}
	if ino.Volume() == objstore.RootVolume {
		return 0, fault.Usage.Errorf("%q is not an account", r.opt.Account)
	}
	return ino, nil
}

// ofVolumes removes the writes of other volumes from a delta. That includes the root volume's
// records of their unfinished creation or removal, which a client would try to complete.
func ofVolumes(d volume.Delta, vols ...objstore.VolumeID) volume.Delta {
	return slices.DeleteFunc(d, func(w volume.Write) bool {
		if vol, pending := volume.ParsePendingKey(w.Key); pending {
			return !slices.Contains(vols, vol)
		}
		return len(w.Key) < 4 || !slices.Contains(vols, objstore.VolumeID(binary.BigEndian.Uint32(w.Key)))
	})
}
