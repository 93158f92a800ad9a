package cachefs

import "pillarbox/objstore"

// WatchKeeper is a Kernel that restores its inotify watches after an interruption.
type WatchKeeper interface {
	// Interrupted reports that events of the volumes may be lost, and that a volume may send
	// no more until its next request. It does not wait.
	Interrupted(vols []objstore.VolumeID)
}

// Interrupted implements client.InterruptionWatcher.
func (fs *FS) Interrupted(in func(objstore.VolumeID) bool) {
	if k, ok := fs.shared.kernel().(WatchKeeper); ok {
		k.Interrupted(fs.Known(in))
	}
}

// Group returns a volume's placement group, or 0 without Options.Group.
func (fs *FS) Group(v objstore.VolumeID) uint32 {
	if fs.opt.Group == nil {
		return 0
	}
	return fs.opt.Group(v)
}
