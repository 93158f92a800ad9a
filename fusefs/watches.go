package fusefs

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

// To have a change repeated takes several requests to the mount, and often a
// question to the store. Most of what other hosts change nobody here watches, as
// when two hosts deliver into one mailbox. Who watches what is in /proc: each inotify
// descriptor lists its watches there.

// watches are the accounts in which somebody on this host watches something. They
// are looked for when something happens in an account that is none of them.
type watches struct {
	dev  uint64 // of the mount
	vols map[objstore.VolumeID]inodeSet
	all  bool      // who watches is not known: all accounts may be watched
	seen time.Time // when they were looked for
}

type inodeSet map[objstore.Ino]struct{}

const (
	lookEvery   = 400 * time.Millisecond // at most: it takes 5 ms of processor for 1,000 descriptors
	watchesGood = 10 * time.Second       // then they are looked for again
	maxLooked   = 5000                   // descriptors of all processes; with more it is not worth it
)

// allPIDs is the namespace in which all processes of the machine are seen.
const allPIDs = "pid:[4026531836]"

// has says whether somebody may watch what an event is about.
func (w *watches) has(e objstore.Event) bool {
	if w.all {
		return true
	}
	for _, ino := range [...]objstore.Ino{e.Ino, e.Dir, e.NewDir} {
		if _, ok := w.vols[ino.Volume()]; ok && ino != 0 {
			return true
		}
	}
	return false
}

// lookForWatches finds out who watches what in the file system of a device.
// It gives up after limit descriptors.
func lookForWatches(dev uint64, limit int) watches {
	w := watches{dev: dev, vols: map[objstore.VolumeID]inodeSet{}, seen: time.Now()}
	w.all = w.find(limit) != nil
	return w
}

func (w *watches) find(limit int) error {
	if ns, err := os.Readlink("/proc/self/ns/pid"); err != nil || ns != allPIDs {
		return fmt.Errorf("other processes are not seen from %s: %v", ns, err)
	}
	processes, err := names("/proc")
	if err != nil {
		return err
	}
	looked := 0
	for _, pid := range processes {
		if pid[0] < '0' || pid[0] > '9' {
			continue
		}
		n, err := w.findIn("/proc/" + pid + "/fd")
		if err != nil && !gone(err) {
			return err
		}
		if looked += n; looked > limit {
			return fmt.Errorf("more than %d descriptors", limit)
		}
	}
	return nil
}

func names(dir string) ([]string, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(-1)
}

// gone says whether a process or one of its descriptors is no more.
func gone(err error) bool { return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESRCH) }

// findIn takes in what one process watches, and says how many descriptors it has.
func (w *watches) findIn(table string) (int, error) {
	fds, err := names(table)
	if err != nil {
		return 0, err
	}
	const inotify = "anon_inode:inotify"
	var link [len(inotify) + 1]byte
	for _, fd := range fds {
		n, err := unix.Readlink(table+"/"+fd, link[:])
		if err != nil || string(link[:n]) != inotify {
			continue // or closed since
		}
		if err := w.read(table + "info/" + fd); err != nil && !gone(err) {
			return 0, err
		}
	}
	return len(fds), nil
}

// read takes in the watches of one descriptor.
func (w *watches) read(info string) error {
	f, err := os.Open(info)
	if err != nil {
		return err
	}
	defer f.Close()
	// The kernel's own number of a device, not that of stat(2).
	want := uint64(unix.Major(w.dev))<<20 | uint64(unix.Minor(w.dev))
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if !strings.HasPrefix(lines.Text(), "inotify ") {
			continue
		}
		var wd, ino, dev uint64
		if _, err := fmt.Sscanf(lines.Text(), "inotify wd:%x ino:%x sdev:%x", &wd, &ino, &dev); err != nil {
			return fmt.Errorf("%s: %q: %w", info, lines.Text(), err)
		}
		if dev == want {
			vol := objstore.Ino(ino).Volume()
			if w.vols[vol] == nil {
				w.vols[vol] = inodeSet{}
			}
			w.vols[vol][objstore.Ino(ino)] = struct{}{}
		}
	}
	return lines.Err()
}
