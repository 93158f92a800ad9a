package restore

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/offsite/export"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/lostgroup"
	"pillarbox/objstore/volume"
)

// ErrLiveAccount means that Options.To is the account itself, and has mail to merge with.
var ErrLiveAccount = errors.New("the account is in use")

// restoreAccount writes the files of one account into a directory.
func (r *driver) restoreAccount(ctx context.Context, s *source) error {
	account, err := r.findOwnAccount(ctx, s)
	if err != nil {
		return err
	}
	to := export.Target{Dir: r.opt.To, FSID: s.about.FSID, Top: account.ino}
	mount, err := mountpoint.OfStore(to.Dir) // it may be on another file system
	lost, inPlace := export.IsLostAccount(to.Dir), err == nil && filepath.Join(mount.Point, account.path) == to.Dir
	if err := to.Check(); errors.Is(err, export.ErrNotEmpty) && inPlace && !lost {
		return ErrLiveAccount
	} else if err != nil {
		return err
	}
	err = r.eachEntry(ctx, s, []rootEntry{account}, func(rd *reader, _ rootEntry) (err error) {
		if err := rd.checkRestorable(ctx, account); err != nil {
			return err
		}
		opt := export.Options{Quota: lost, Above: reach.OnlyRoot} // a backup does not show what protects the mount point
		var unskipped error
		if !inPlace && !lost {
			r.result.Account, err = rd.exportCopy(ctx, account, to, opt)
		} else if err = mailmerge.RefuseBucket(ctx, direct.Source{FS: rd.fs}, account.ino.Volume(), to.Dir); err != nil {
			return fmt.Errorf("%w, and with that path in place of --account and --to", err)
		} else if opt.Above, err = rd.above(ctx, account.ino); err == nil {
			r.result.Account, unskipped, err = rd.exportLive(ctx, to, opt, "")
		}
		if err == nil {
			r.result.LostFiles = len(r.result.Account.Damaged)
		}
		return errors.Join(err, unskipped)
	})
	if !lost && isAccount(to.Dir) {
		r.opt.Log.Warn("the copy is a separate account; after use, remove it and run 'pillarbox trash purge' on it", "path", to.Dir)
	}
	return err
}

// checkRestorable also refuses an account that was closed, because its mail was not all there. A merge calls it under the account's lock.
func (rd *reader) checkRestorable(ctx context.Context, account rootEntry) error {
	if err := errors.Join(rd.checkNotErased(ctx, account), rd.check(account)); err != nil {
		return err
	}
	closed, err := rd.wasClosed(ctx, account)
	if closed {
		return fmt.Errorf("at that time, %q was lost or only partly restored; choose an earlier time with --at, which 'pillarbox backup ls PATH' helps to find", account.path)
	}
	return err
}

func (rd *reader) wasClosed(ctx context.Context, account rootEntry) (bool, error) {
	top, err := rd.fs.GetAttr(ctx, account.ino)
	return err == nil && lostgroup.DefersMail(top), err
}

// isAccount reports whether a directory is the top of an account on a mount.
func isAccount(dir string) bool {
	var st syscall.Stat_t
	return mountpoint.RequireMounted(dir) == nil && syscall.Stat(dir, &st) == nil && objstore.Ino(st.Ino).IsVolumeRoot()
}

// above returns the directories above an account.
func (rd *reader) above(ctx context.Context, top objstore.Ino) (reach.Path, error) {
	path, err := rd.fs.PathOf(ctx, top)
	if err != nil {
		return nil, fmt.Errorf("find the earlier path of the account: %w", err)
	}
	return reach.InStore(ctx, rd.fs, filepath.Dir(path))
}

func (rd *reader) target(top objstore.Ino, dir string) export.Target {
	return export.Target{Dir: dir, FSID: rd.from.about.FSID, Top: top}
}

// export copies a whole account.
func (rd *reader) export(ctx context.Context, to export.Target, opt export.Options) (*export.Report, error) {
	rd.r.result.Resumed = rd.r.result.Resumed || to.Interrupted()
	vol, total := to.Top.Volume(), uint64(0)
	rd.r.step("reading large bodies for " + to.Dir)
	if err := rd.fetchVolume(ctx, vol, fetchAll); err != nil {
		return nil, err
	}
	_ = shipping.ViewerOf(rd.sink.OSD)(vol, func(v volume.View) (err error) { // only the progress needs it
		total, _, err = volume.Usage(v, vol)
		return err
	})
	rd.r.step("writing the files of " + to.Dir)
	opt.Progress = func(files int64) { rd.r.opt.Progress(files, max(files, int64(total))) }
	opt.Waiting = rd.r.waiting
	copied, err := export.Tree(ctx, rd.fs, to, opt)
	if err == nil && copied.Kept > 0 {
		rd.r.opt.Log.Warn("the account also keeps messages that only the interrupted restore had", "account", to.Dir, "messages", copied.Kept)
	}
	return copied, err
}

func (r *driver) waiting(account string) {
	r.opt.Log.Warn("waiting for another restore of this account, or for its 'doveadm import'", "account", account)
}

// findAccount looks up Options.Account.
func (r *driver) findAccount(ctx context.Context, s *source) (rootEntry, error) {
	path := filepath.Clean("/" + r.opt.Account)
	root, err := r.readRoot(ctx, s)
	if err != nil {
		return rootEntry{}, err
	}
	at := rootEntry{path: "/", ino: objstore.VolumeRoot(objstore.RootVolume)}
	for part := range strings.FieldsFuncSeq(path, func(c rune) bool { return c == '/' }) {
		e, err := volume.Lookup(root, at.ino, part)
		if at.path, at.ino = filepath.Join(at.path, part), e.Ino; errors.Is(err, objstore.NotFound) {
			return at, fmt.Errorf("%q %w; use a backup or a time that has the account, and give its path below the mount point, such as example.org/alice: %w", at.path, errNoSuchPath, objstore.NotFound)
		} else if err != nil || at.ino.IsVolumeRoot() && at.path == path {
			return at, err
		} else if at.ino.IsVolumeRoot() {
			break
		}
	}
	return rootEntry{}, fault.Usage.Errorf("%q is not an account; to restore a folder or a domain, give its path on the mount instead of --account and --to", r.opt.Account)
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
