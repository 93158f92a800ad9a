package fusefs

import "pillarbox/objstore"

// lockFileCache implements fence.KernelCache.
type lockFileCache struct{ *raw }

func (c lockFileCache) Changing(dir objstore.Ino) func() {
	return c.dirs.change(uint64(dir), uint64(dir))
}

func (c lockFileCache) DropAttrs(ino objstore.Ino) { c.notifier.InodeNotify(uint64(ino), -1, 0) }

func (c lockFileCache) DropDir(dir objstore.Ino) {
	c.DropAttrs(dir)
	if !c.shared { // the kernel caches the listing
		c.notifier.InodeNotify(uint64(dir), 0, 0)
	}
}
