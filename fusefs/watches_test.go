package fusefs

import (
	"math"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestWatches finds what this process watches, in a file system that takes the mount's place.
func TestWatches(t *testing.T) {
	harness.NeedRoot(t)
	if ns, err := os.Readlink("/proc/self/ns/pid"); err != nil || ns != allPIDs {
		if !lookForWatches(0, math.MaxInt).all {
			t.Errorf("in %s, %v, somebody may watch unseen", ns, err)
		}
		return
	}
	dir := t.TempDir()
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		t.Fatal(err)
	}
	happened := objstore.Event{Kind: objstore.Created, Dir: objstore.Ino(st.Ino), Name: "x"}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	look := func(dev uint64, want bool) {
		t.Helper()
		w := lookForWatches(dev, math.MaxInt)
		if w.all {
			t.Fatal(w.find(math.MaxInt))
		}
		if got := w.has(happened); got != want {
			t.Errorf("watched: %v", got)
		}
	}
	wd, err := unix.InotifyAddWatch(fd, dir, unix.IN_CREATE)
	if err != nil {
		t.Fatal(err)
	}
	look(st.Dev+1, false)
	look(st.Dev, true)
	if _, err := unix.InotifyRmWatch(fd, uint32(wd)); err != nil {
		t.Fatal(err)
	}
	look(st.Dev, false)
}

// TestTakeWatched: what happened in accounts that somebody watches comes at once and in
// order; the rest waits until somebody has looked who watches.
func TestTakeWatched(t *testing.T) {
	e := newEvents(nil, "", 0, nil)
	at := func(vol objstore.VolumeID, name string) objstore.Event {
		return objstore.Event{Kind: objstore.Created, Dir: objstore.VolumeRoot(vol), Name: name}
	}
	expect := func(name string, wait bool) {
		t.Helper()
		if ev, ok, look := e.take(); ev.Name != name || ok != (name != "") || (look != nil) != wait {
			t.Errorf("%q, %v, waits: %v; want %q, %v", ev.Name, ok, look != nil, name, wait)
		}
	}
	watched := func(vols ...objstore.VolumeID) {
		e.watches.seen, e.watches.vols = time.Now(), map[objstore.VolumeID]inodeSet{}
		for _, v := range vols {
			e.watches.vols[v] = inodeSet{}
		}
	}
	e.add(at(2, "before anybody looked"))
	expect("", true)
	watched(3)
	expect("", false)
	for _, name := range []string{"a", "b", "c"} {
		e.add(at(2, name))
		e.add(at(3, name))
	}
	expect("a", false)
	expect("b", false)
	expect("c", false)
	expect("", true)
	watched(2)
	e.add(at(2, "d"))
	expect("a", false)
	expect("b", false)
	e.watches.seen = e.watches.seen.Add(-2 * watchesGood)
	expect("", true)
	watched()
	expect("", false)
}
