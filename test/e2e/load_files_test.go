//go:build beside

package e2e

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	fileWorkers  = 8
	fileMessages = 400 // per worker
	handOverRuns = 25
)

// fileOperations measures system calls on the IMAP host, each workload right after a delivery
// by the other host. Each worker has its own account.
func (l *layout) fileOperations(t *testing.T, round int, record recorder) {
	t.Helper()
	each := func(h *mailHost, work func(dir string) error) {
		var group errgroup.Group
		for i := range fileWorkers {
			group.Go(func() error { return work(filepath.Join(h.mail, l.domain, fmt.Sprintf("files%d-%d", round, i))) })
		}
		ok(t, "file operations on "+h.where, group.Wait())
	}
	each(l.mx, func(dir string) error { return deliverFiles(dir, "cur", fileMessages) })
	for _, workload := range []struct {
		name string
		work func(dir string) error
	}{
		{"flag", func(dir string) error {
			return eachMessage(dir, func(path string) error { return unix.Rename(path, path+"S") })
		}},
		{"index-append", appendIndex},
		{"expunge", func(dir string) error { return eachMessage(dir, unix.Unlink) }},
	} {
		time.Sleep(turnPause)
		each(l.mx, func(dir string) error { return deliverFiles(dir, workload.name, 1) })
		record(workload.name+", 8 workers", rateOf(fileWorkers*fileMessages, func() { each(l.imap, workload.work) }))
	}
}

// deliverFiles writes, syncs and renames n messages into a new folder of an account.
func deliverFiles(account, folder string, n int) error {
	if err := os.MkdirAll(filepath.Join(account, folder), 0o700); err != nil {
		return err
	}
	tmp := filepath.Join(account, "tmp")
	for i := range n {
		f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = f.Write(make([]byte, 4096))
		if err := errors.Join(err, f.Sync(), f.Close(), unix.Rename(tmp, filepath.Join(account, folder, fmt.Sprintf("%d:2,", i)))); err != nil {
			return err
		}
	}
	return nil
}

func eachMessage(account string, change func(path string) error) error {
	dir := filepath.Join(account, "cur")
	list, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	if len(list) != fileMessages {
		return fmt.Errorf("%s lists %d messages, want %d", dir, len(list), fileMessages)
	}
	for _, entry := range list {
		if err := change(filepath.Join(dir, entry.Name())); err != nil {
			return fmt.Errorf("%s in %s: %w", entry.Name(), dir, err)
		}
	}
	return nil
}

// appendIndex is the workload index-append of pillarbox bench.
func appendIndex(account string) error {
	f, err := os.OpenFile(filepath.Join(account, "index"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	lock := func(kind int16) error { return unix.FcntlFlock(f.Fd(), unix.F_SETLKW, &unix.Flock_t{Type: kind}) }
	for i := 1; i <= fileMessages && err == nil; i++ {
		if err = lock(unix.F_WRLCK); err == nil {
			_, err = f.Write(make([]byte, 100))
		}
		if err == nil && i%8 == 0 {
			err = unix.Fdatasync(int(f.Fd()))
		}
		err = errors.Join(err, lock(unix.F_UNLCK))
	}
	return errors.Join(err, f.Close())
}

// handOvers measures the time from the IMAP host's first change after a delivery until it
// executes changes locally. The host renames a message repeatedly, and its metrics show how
// many of the renames it executed itself. Those are the last ones.
func (l *layout) handOvers(t *testing.T) {
	t.Helper()
	const window = 200 * time.Millisecond
	local := func() int { return int(counters(t, l.imap.metrics, "pillarbox_client_changes_made_total")[""]) }
	var millis []float64
	for run := range handOverRuns {
		folder := fmt.Sprint("folder", run)
		time.Sleep(turnPause)
		ok(t, "delivering", deliverFiles(filepath.Join(l.mx.mail, l.domain, "handover"), folder, 1))
		time.Sleep(turnPause)
		from := filepath.Join(l.imap.mail, l.domain, "handover", folder, "0:2,")
		to, before := from+"S", local()
		var ends []time.Duration
		for began := time.Now(); time.Since(began) < window; from, to = to, from {
			ok(t, "renaming", unix.Rename(from, to))
			ends = append(ends, time.Since(began))
		}
		took := math.Inf(1)
		if n := local() - before; n > 0 {
			took = ends[max(len(ends)-n, 0)].Seconds() * 1000
		}
		millis = append(millis, took)
	}
	t.Logf("%d hand-overs: median %.1f ms, range %.1f to %.1f ms (+Inf: over %v)",
		len(millis), median(millis), slices.Min(millis), slices.Max(millis), window)
}
