package cachefs

import (
	"testing"

	"pillarbox/objstore"
)

func TestPrivilegesOfOpenFile(t *testing.T) {
	b := newFS(t, Options{})
	chmod := func(mode uint32) func(objstore.Ino) error {
		return func(ino objstore.Ino) error {
			_, err := b.fs.SetAttr(t.Context(), objstore.SetAttr{Ino: ino, Set: objstore.SetMode, Mode: mode}, false, Caller{})
			return err
		}
	}
	for name, grant := range map[string]func(objstore.Ino) error{
		"setuid": chmod(0o4755),
		"setgid": chmod(0o2755),
		"capability": func(ino objstore.Ino) error {
			return b.fs.SetXattr(t.Context(), objstore.SetXattr{Ino: ino, Name: xattrFilesCaps, Value: []byte{1}})
		},
	} {
		ino, h := b.create(name)
		if !b.fs.IsUnprivileged(ino) {
			t.Errorf("%s: a new file counts as privileged", name)
		}
		if err := grant(ino); err != nil || b.fs.IsUnprivileged(ino) {
			t.Errorf("%s: the open file counts as unprivileged (%v)", name, err)
		}
		h.Release()
		if h = b.open(ino); b.fs.IsUnprivileged(ino) {
			t.Errorf("%s: the reopened file counts as unprivileged", name)
		}
		h.Release()
	}
}
