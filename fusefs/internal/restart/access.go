package restart

import "pillarbox/objstore"

// A restarted call checks its permissions again. After a chmod it would fail although its change has
// been made, and a mail server would deliver the message twice. The kernel's lock would have ordered
// that chmod after the change, so the call continues to see the earlier permissions.

// KeepAccess precedes a chmod or chown of a directory with these attributes.
func (t *Table) KeepAccess(dir objstore.Attr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.calls {
		if vol := dir.Ino.Volume(); vol != objstore.RootVolume && vol != objstore.Ino(c.Names[0].Dir).Volume() {
			continue
		}
		if _, known := c.access[dir.Ino]; !known {
			c.access[dir.Ino] = dir
		}
	}
}

// FormerAccess returns a directory's attributes from before a thread's detached change, if
// KeepAccess has recorded them.
func (t *Table) FormerAccess(thread uint32, dir objstore.Ino) (a objstore.Attr, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.calls[thread]; c != nil {
		a, ok = c.access[dir]
	}
	return a, ok
}
