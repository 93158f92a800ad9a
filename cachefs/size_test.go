package cachefs

import (
	"testing"

	"pillarbox/objstore"
)

// growElsewhere enlarges a file in the store, as another host whose invalidation is late.
func growElsewhere(t *testing.T, fs *FS, ino objstore.Ino, size uint64) {
	t.Helper()
	if _, err := fs.store.Apply(t.Context(), objstore.SetAttr{Ino: ino, Set: objstore.SetSize, Size: size}, objstore.Committed); err != nil {
		t.Fatal(err)
	}
}

func TestReadReachesObservedSize(t *testing.T) {
	b := newFS(t, Options{})
	ino, h := b.create("f")
	defer h.Release()
	growElsewhere(t, b.fs, ino, 100)
	b.fs.ObserveSize(ino, 100)
	if n, err := h.Read(b.ctx, make([]byte, 200), 0); n != 100 || err != nil {
		t.Errorf("read %d bytes, %v; want 100", n, err)
	}
	if at, err := h.Place(b.ctx, []byte("x"), 0, WriteOptions{Append: true}); at != 100 || err != nil {
		t.Errorf("appended at %d, %v; want 100", at, err)
	}
}

func TestSecondOpenDropsOutdatedPages(t *testing.T) {
	b := newFS(t, Options{})
	b.fs.SetKernel(&slowKernel{})
	ino, h := b.create("f")
	h.Release()
	growElsewhere(t, b.fs, ino, 100)
	first, second := b.open(ino), b.open(ino)
	defer first.Release()
	defer second.Release()
	if first.KernelOpened() || second.KernelOpened() {
		t.Errorf("outdated pages are kept: first open %v, second open %v", first.KernelOpened(), second.KernelOpened())
	}
	if _, err := first.Read(b.ctx, make([]byte, 1), 0); err != nil {
		t.Fatal(err)
	}
	third := b.open(ino)
	defer third.Release()
	if !third.KernelOpened() {
		t.Error("pages that were read after the open are dropped")
	}
}

// A restore reads files through the mount's process, without the kernel.
func TestHiddenUseKeepsPagesOutdated(t *testing.T) {
	for name, use := range map[string]func(*testing.T, *FS, objstore.Ino){
		"a closed file": func(t *testing.T, fs *FS, ino objstore.Ino) { readHidden(t, fs, ino).Release() },
		"an open file":  func(t *testing.T, fs *FS, ino objstore.Ino) { t.Cleanup(readHidden(t, fs, ino).Release) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newFS(t, Options{})
			b.fs.SetKernel(&slowKernel{})
			ino, h := b.create("f")
			h.Release()
			keepsPages := func() bool {
				h := b.open(ino)
				defer h.Release()
				return h.KernelOpened()
			}
			if use(t, b.fs, ino); !keepsPages() {
				t.Error("current pages are dropped")
			}
			ino, h = b.create("g")
			h.Release()
			growElsewhere(t, b.fs, ino, 100)
			if use(t, b.fs, ino); keepsPages() {
				t.Error("outdated pages are kept")
			}
		})
	}
}

func readHidden(t *testing.T, fs *FS, ino objstore.Ino) *Handle {
	h, err := fs.Open(t.Context(), ino)
	if err == nil {
		_, err = h.Read(t.Context(), make([]byte, 1), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	return h
}
