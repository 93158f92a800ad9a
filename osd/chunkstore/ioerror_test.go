package chunkstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/objstore"
)

func TestIOErrorOfSectorOrDisk(t *testing.T) {
	failing, err := os.Open("/proc/self/mem") // a read of address 0 returns EIO
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = failing.Close() }()
	seg := &segment{f: failing, path: filepath.Join(t.TempDir(), "segment")}
	read := func(when string, want objstore.Kind) {
		t.Helper()
		var first objstore.Kind
		if err := new(Store).pread(seg, make([]byte, 1), 0); !errors.Is(err, objstore.Corrupt) || !errors.As(err, &first) || first != want {
			t.Errorf("%s: %v, want %v", when, err, want)
		}
	}
	read("the header is unreadable too", objstore.Unavailable)
	if err := os.WriteFile(seg.path, make([]byte, align), 0o600); err != nil {
		t.Fatal(err)
	}
	read("the header is readable", objstore.Corrupt)
}
