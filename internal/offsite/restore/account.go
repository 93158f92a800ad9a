package restore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/mountpoint"
	"pillarbox/internal/offsite/export"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/volume"
)

// restoreAccount writes the files of one account into a directory. It decrypts them
// through a temporary store that holds only the root volume and that account.
func (r *driver) restoreAccount(ctx context.Context, s *source) (err error) {
	if err := export.CheckEmpty(r.opt.To); err != nil {
		return err
	}
	only := func(vols ...objstore.VolumeID) (*source, error) {
		if s.backups == nil {
			return s, nil
		}
		return openBackup(ctx, s.backups, s.backup, r.opt.Progress, vols...)
	}
	root, err := only(objstore.RootVolume)
	if err != nil {
		return err
	}
	top, err := r.findAccount(ctx, root)
	if err != nil {
		return err
	}
	if s, err = only(objstore.RootVolume, top.Volume()); err != nil {
		return err
	}
	inPlace := export.IsLostAccount(r.opt.To)
	err = r.export(ctx, s, top)
	if !inPlace && isAccount(r.opt.To) {
		r.opt.Log.Warn("the copy is a separate account, and erasing the original does not reach it; after use, remove it and run 'pillarbox trash purge' on it", "path", r.opt.To)
	}
	return err
}

// isAccount reports whether a directory is the top of an account on a mount.
func isAccount(dir string) bool {
	var st syscall.Stat_t
	return mountpoint.RequireMounted(dir) == nil && syscall.Stat(dir, &st) == nil && objstore.Ino(st.Ino).IsVolumeRoot()
}

func (r *driver) export(ctx context.Context, s *source, top objstore.Ino) error {
	filter := func(d volume.Delta) volume.Delta { return ofVolumes(d, objstore.RootVolume, top.Volume()) }
	return withTempSink(ctx, s, filter, func(dst *osdSink) error {
		if err := r.copy(ctx, s, dst, fetchAll); err != nil {
			return err
		}
		st, err := stack.Open(ctx, stack.Backend{Map: dst.opt.Map, Session: s.about.Session + 1, OSDs: client.Embedded(dst.OSD)}, stack.Options{KeyFile: r.opt.KeyFile, Log: dst.opt.Log})
		if err != nil {
			return err
		}
		if r.result.Account, err = export.Tree(ctx, st.FS, top, r.opt.To); err == nil {
			r.result.Findings = Findings{LostFiles: len(r.result.Account.Damaged), MetadataErrors: r.result.MetadataErrors}
		}
		return errors.Join(err, st.Close())
	})
}

// findAccount reads the root volume, and returns the account's top directory.
func (r *driver) findAccount(ctx context.Context, s *source) (objstore.Ino, error) {
	var root volume.MapView
	if _, err := s.read(ctx, 0, func(_ int, d volume.Delta) error { root.Apply(ofVolumes(d, objstore.RootVolume)); return nil }); err != nil {
		return 0, err
	}
	ino, path := objstore.VolumeRoot(objstore.RootVolume), ""
	for name := range strings.FieldsFuncSeq(filepath.Clean("/"+r.opt.Account), func(c rune) bool { return c == '/' }) {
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
		vol, ok := volume.KeyVolume(w.Key)
		return !ok || !slices.Contains(vols, vol)
	})
}
