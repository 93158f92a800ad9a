package daemon

import (
	"context"
	"errors"
	"os"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/datadir"
	"pillarbox/internal/offsite/rescue"
	"pillarbox/mon/member"
	"pillarbox/objstore/fault"
)

// Rescue copies the mail that only some stopped OSDs have, or a stopped single-node store, into another store.
func Rescue(ctx context.Context, dirs []string, access stack.Options, to *stack.Stack, opt rescue.Options) (_ *rescue.Report, err error) {
	var disks rescue.Disks
	var locked []*datadir.Dir
	defer func() {
		err = errors.Join(err, disks.Close())
		for _, d := range locked {
			err = errors.Join(err, d.Unlock())
		}
	}()
	for _, path := range dirs {
		d, id, data, err := lockSource(path, to.Client.Map().FSID)
		if err != nil {
			return nil, err
		}
		locked = append(locked, d)
		if err := disks.Add(ctx, id, d.File(data), access.Log); err != nil {
			return nil, err
		}
	}
	return disks.Rescue(ctx, access, to, opt)
}

// lockSource accepts a single-node store of any ID, because a restored backup has a new one.
// rescue.Run refuses an unrelated store.
func lockSource(path, fsid string) (d *datadir.Dir, osd int, data string, err error) {
	if (&datadir.Dir{Path: path}).Has(datadir.StoreFile) {
		if d, err = datadir.FindStore(path); err == nil {
			err = d.Lock()
		}
		return d, 0, datadir.OSDDir, err
	}
	if _, err := os.Stat(path); err != nil {
		return nil, 0, "", fault.Usage.Errorf("cannot read the source: %w", err)
	}
	if !(&datadir.Dir{Path: path}).Has(member.ConfFile) {
		return nil, 0, "", fault.Foreign.Errorf("%s is the data directory of neither an OSD nor a single-node store; if it holds backups or shipped data, restore them into a new directory first", path)
	}
	d, conf, err := lockStoppedOSD(path)
	if err != nil {
		return nil, 0, "", err
	}
	if conf.FSID != fsid {
		return nil, 0, "", errors.Join(fault.Foreign.Errorf("%s belongs to cluster %s, not to %s", path, conf.FSID, fsid), d.Unlock())
	}
	return d, *conf.OSD, osdData, nil
}
