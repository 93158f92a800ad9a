package cachefs

import "pillarbox/objstore"

const setIDBits = modeSetuid | objstore.ModeSetgid

// IsUnprivileged reports whether a file is open, and certainly has neither set-ID bits nor
// capabilities. It does not read the store, so it misses the changes of other hosts.
func (fs *FS) IsUnprivileged(ino objstore.Ino) bool {
	f := fs.table.get(ino)
	return f != nil && f.openedPlain.Load() && !f.gotPrivileges.Load()
}
