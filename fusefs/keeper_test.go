package fusefs

import (
	"errors"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// TestReplaceDevice covers the recovery on kernels that cannot resend: the requests of the
// crashed process fail, and the mount lives on.
func TestReplaceDevice(t *testing.T) {
	harness.NeedRoot(t)
	point := t.TempDir()
	c, err := connect(point, Options{}.withDefaults())
	if err != nil {
		t.Fatal(err)
	}
	k, err := Keep(*c)
	t.Cleanup(func() {
		if err := errors.Join(unix.Unmount(point, unix.MNT_FORCE|unix.MNT_DETACH), k.Close()); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	statfs := func() error { return unix.Statfs(point, new(unix.Statfs_t)) }
	inFlight := make(chan error)
	go func() { inFlight <- statfs() }()
	if _, err := k.Device.Read(make([]byte, 2*maxWrite)); err != nil {
		t.Fatal(err)
	}
	if err := k.ReplaceDevice(); err != nil {
		t.Fatal(err)
	}
	if err := <-inFlight; !errors.Is(err, unix.ECONNABORTED) {
		t.Errorf("the request in flight: %v", err)
	}
	k.Refuse()
	if err := statfs(); !errors.Is(err, unix.EAGAIN) || k.Unmounted() {
		t.Errorf("a later request: %v; unmounted: %v", err, k.Unmounted())
	}
}

func TestCrashIsReportedToDirectoriesOfItsVolumes(t *testing.T) {
	var idle, busy volumeRecord
	busy.uncommitted.Add(1)
	before := busy.knownLosses()
	idle.recordCrash(time.Now())
	busy.recordCrash(time.Now())
	if idle.losses != 0 || idle.knownLosses() != 0 {
		t.Error("a volume without uncommitted changes reports a loss")
	}
	if before == busy.losses || busy.knownLosses() == busy.losses {
		t.Error("a directory opened before or right after the crash does not report it")
	}
	busy.uncommitted.Add(1)
	busy.recordCrash(time.Now().Add(-lossReportTime))
	if busy.knownLosses() != busy.losses {
		t.Error("a directory opened long after the crash reports it")
	}
}

func TestShortMessageIsPaddedWithZeros(t *testing.T) {
	full := encode(&fuse.InitIn{Major: 7, Flags: 1, Flags2: 2})
	if in := decode[fuse.InitIn](full[:56]); in.Major != 7 || in.Flags64() != 1 {
		t.Errorf("decoded %+v", in)
	}
}
