package node

import (
	"os"

	"pillarbox/internal/datadir"
	"pillarbox/internal/mountpoint"
)

// protectVariable is set by pillarbox-mount.service. Other mounts do not make the mount
// point immutable, because a script may remove it afterwards.
const protectVariable = "PILLARBOX_PROTECT_MOUNTPOINT"

// markMountPoint records the store on the bare mount point, and protects that of a service.
// Neither is possible on every file system, so a failure does not stop the mount.
func markMountPoint(d *datadir.Dir, opt MountOptions) {
	if opt.NonEmpty || !mountpoint.IsBare(opt.Point) {
		return
	}
	log := opt.Stack.Log.With("mountpoint", opt.Point)
	store := "the cluster of " + opt.Conf
	if d.Info != nil {
		store = "store " + d.Info.FSID + " in " + d.Path
	}
	if last := mountpoint.LastStore(opt.Point); last != store {
		if last != "" && d.Info != nil && !d.Info.Complete {
			log.Warn("mounting a new store in place of another; if you expected mail, unmount and check the path", "data", d.Path, "previous", last)
		}
		if err := mountpoint.RecordStore(opt.Point, store); err != nil {
			log.Debug("cannot record the store on its mount point", "err", err)
		}
	}
	if os.Getenv(protectVariable) != "1" {
		return
	}
	if err := mountpoint.Protect(opt.Point); err != nil {
		log.Warn("cannot make the mount point immutable; root can write into it while the store is unmounted", "err", err)
	}
}
