package pack

import (
	"testing"

	"pillarbox/objstore"
)

func TestIndexIsNotPacked(t *testing.T) {
	s := newSite(t)
	want := map[objstore.Ino]objstore.ExtentKind{s.write("dovecot.index", []byte("index")): objstore.Resident}
	for _, name := range []string{"u.1", "u.2", "u.3"} {
		want[s.write(name, []byte("message"))] = objstore.Pooled
	}
	s.flush()
	s.must(s.packer.sweep(t.Context()))
	for ino, kind := range want {
		if list, err := s.sealed.Extents(t.Context(), ino, 0, 100); err != nil || len(list) != 1 || list[0].Kind != kind {
			t.Errorf("inode %v: want kind %v, got %+v, %v", ino, kind, list, err)
		}
	}
}
