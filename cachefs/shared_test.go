package cachefs

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/objstore"
)

// TestIdle: a volume is idle when nothing was asked of it for a time, nothing in it is open and
// nobody watches it; then it is not known any more, until something is asked again.
func TestIdle(t *testing.T) {
	b := newFS(t, Options{})
	_, h := b.create("open")
	defer h.Release()
	open := h.f.ino.Volume()
	b.fs.SetKernel(&slowKernel{watched: map[objstore.VolumeID]struct{}{101: {}}})
	old := minute() - 30
	for _, v := range []objstore.VolumeID{open, 101, 102, 103, objstore.RootVolume} {
		b.fs.shared.vols.Store(v, old)
	}
	b.fs.shared.close(objstore.VolumeRoot(102), version{size: 1})
	b.fs.touch(103)
	if got := b.fs.Idle(10 * time.Minute); !slices.Equal(got, []objstore.VolumeID{102}) {
		t.Fatalf("idle: %v", got)
	}
	all := func(objstore.VolumeID) bool { return true }
	if slices.Contains(b.fs.Known(all), 102) || b.fs.shared.reopen(objstore.VolumeRoot(102), version{size: 1}) {
		t.Error("something is known still")
	}
	if b.fs.touch(102); !slices.Contains(b.fs.Known(all), 102) || len(b.fs.Idle(10*time.Minute)) != 0 {
		t.Error("not known though it is used again")
	}
}

// TestDataBeforeNames: what was written is committed before a name changes. But nobody waits for a file that its
// only user is syncing, unless that is to get the name.
func TestDataBeforeNames(t *testing.T) {
	b := newFS(t, Options{})
	b.fs.SetKernel(&slowKernel{})
	root := objstore.VolumeRoot(objstore.RootVolume)
	write := func(h *Handle) {
		t.Helper()
		if _, err := h.Write(b.ctx, []byte("data"), 0, WriteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	remove := func(name string) error { return b.fs.Remove(b.ctx, objstore.Remove{Parent: root, Name: name}) }
	for _, name := range []string{"a", "b", "c"} {
		_, h := b.create(name)
		h.Release()
	}
	ino, h := b.create("written")
	defer h.Release()
	write(h)
	if err := remove("a"); err != nil || h.f.isDirty() {
		t.Fatalf("a name is gone before what was written is committed; %v", err)
	}

	write(h)
	begun, goOn := make(chan struct{}), make(chan struct{})
	b.store.FailWith(func(_ string, subject any) error {
		if _, ok := subject.(objstore.Write); ok {
			close(begun)
			<-goOn
		}
		return nil
	})
	synced := make(chan error, 1)
	go func() { synced <- h.Fsync(b.ctx) }()
	<-begun
	if err := remove("b"); err != nil { // hangs if it waits
		t.Fatal(err)
	}
	linked := make(chan error, 1)
	go func() {
		_, err := b.fs.Link(b.ctx, objstore.Link{Ino: ino, Parent: root, Name: "linked"})
		linked <- err
	}()
	select {
	case err := <-linked:
		t.Errorf("a file has a name before it is committed; %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	close(goOn)
	if err := errors.Join(<-synced, <-linked); err != nil {
		t.Fatal(err)
	}
	b.store.FailWith(nil)
}

// slowLease has the next one who asks whether a lease is good wait.
type slowLease struct {
	losing
	asked, answer chan struct{}
	called        atomic.Bool
}

func (l *slowLease) Leased(objstore.VolumeID) bool {
	if !l.called.Swap(true) {
		close(l.asked)
		<-l.answer
	}
	return true
}

// TestReadBehindWrite: a read does not get ahead of a write that came before and waits for the leader. The
// kernel's page had the bytes, was dropped, and would lack them for good.
func TestReadBehindWrite(t *testing.T) {
	b := newFS(t, Options{})
	_, h := b.create("dovecot.index.log")
	defer h.Release()
	l := &slowLease{asked: make(chan struct{}), answer: make(chan struct{})}
	b.fs.shared.leases = l
	written := make(chan error, 1)
	go func() {
		_, err := h.Write(b.ctx, []byte("record"), 0, WriteOptions{})
		written <- err
	}()
	<-l.asked
	read := make(chan string, 1)
	go func() {
		p := make([]byte, 10)
		n, err := h.Read(b.ctx, p, 0)
		if err != nil {
			t.Error(err)
		}
		read <- string(p[:n])
	}()
	select {
	case got := <-read:
		t.Errorf("read %q before the write was here", got)
		read <- got
	case <-time.After(50 * time.Millisecond):
	}
	close(l.answer)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if got := <-read; got != "record" {
		t.Errorf("read %q", got)
	}
}
