package osd

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/test/harness"
)

// rotFile damages a file in place, at its start or where it has data, and evicts it from the page cache.
func rotFile(t *testing.T, r *rand.Rand, path string, header bool) {
	t.Helper()
	b, err := os.ReadFile(path)
	require(t, err)
	b = bytes.TrimRight(b, "\x00")
	at := r.IntN(16)
	for !header && (at < 16 || b[at] == 0) {
		at = r.IntN(len(b))
	}
	with := []byte{b[at] ^ 1<<r.IntN(8)}
	switch r.IntN(3) {
	case 0:
		at, with = at&^511, make([]byte, 512)
	case 1:
		with = halfRandom(r.Int(), 2+r.IntN(64))
	}
	t.Logf("damaging %d bytes at %d of %s", len(with), at, filepath.Base(path))
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require(t, err)
	_, err = f.WriteAt(with, int64(at))
	require(t, errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
}

// unreadable counts the messages that are reported as damaged. All others must be right.
func (m *mailbox) unreadable(t *testing.T) (n int) {
	t.Helper()
	for ino, want := range m.bodies {
		if got, err := readBody(m.o, ino); errors.Is(err, objstore.Corrupt) {
			n++
		} else if err != nil || !bytes.Equal(got, want) {
			t.Errorf("inode %v has wrong contents: %v", ino, err)
		}
	}
	return n
}

// checkCopy reads what backups and log shipping read. A copy that succeeds must have every small body,
// and mark the damaged ones with a nil value.
func (m *mailbox) checkCopy(t *testing.T, logFrom uint64, log []volume.Delta) {
	t.Helper()
	copied := map[objstore.Ino][]byte{}
	err := m.o.Picture(t.Context(), func(uint64) error { return nil }, func(w volume.Write) error {
		if id, ok := volume.ParseBodyKey(w.Key); ok {
			copied[id.Ino] = w.Value
		}
		return nil
	})
	if err != nil && !errors.Is(err, objstore.Corrupt) {
		t.Errorf("snapshot: %v", err)
	}
	for ino, want := range m.bodies {
		if err != nil || len(want) > objstore.ResidentMax {
			continue
		}
		if _, err := readBody(m.o, ino); errors.Is(err, objstore.Corrupt) {
			want = nil
		}
		if got, listed := copied[ino]; !listed || !reflect.DeepEqual(got, want) {
			t.Errorf("the snapshot succeeded without the body of inode %v", ino)
		}
	}
	got, _, err := m.o.ReadLog(logFrom, m.o.LoggedTo(), 1<<24)
	if !errors.Is(err, objstore.Corrupt) && (err != nil || len(got) < len(log) || !reflect.DeepEqual(got[:len(log)], log)) {
		t.Errorf("the log has changed: %v", err)
	}
}

// TestRotWhileRunning damages the log or a segment of a running OSD, then compacts,
// scrubs, copies and restarts it. Only damaged messages may fail, and scrub counts them.
func TestRotWhileRunning(t *testing.T) {
	t.Parallel()
	for n := range harness.Scale(12, 40) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			r, dir := rand.New(rand.NewPCG(harness.Seed(t), uint64(n))), t.TempDir()
			o := openCompressed(t, dir)
			logFrom := o.LoggedTo()
			o.KeepLog(logFrom)
			pattern, size := "chunks/*.seg", 3000
			switch n % 3 {
			case 0:
				pattern = "wal/*.log"
			case 1:
				size = objstore.ResidentMax + 3000
			}
			m := fillMailbox(t, o, 24, size)
			log, _, err := o.ReadLog(logFrom, o.LoggedTo(), 1<<24)
			require(t, err)
			files, err := filepath.Glob(filepath.Join(dir, pattern))
			require(t, err)
			rotFile(t, r, files[0], n%4 == 0)

			m.expunge(t, 2)
			m.expunge(t, 3)
			o.reaper.Drain(t.Context()) // scrub would count the damaged chunk of a deleted message
			compactAll(t, o)
			scrubbed, err := o.Scrub(t.Context())
			require(t, err)
			bad := m.unreadable(t)
			if scrubbed.Bad != bad || bad > 2 {
				t.Errorf("%d messages are unreadable, and scrub found %d", bad, scrubbed.Bad)
			}
			m.checkCopy(t, logFrom, log)
			if r.IntN(2) == 0 {
				crash(t, o)
			}
			require(t, o.Close())
			m.o = openCompressed(t, dir)
			if after, listed := m.unreadable(t), m.o.scrubber.Damage().Chunks; after != bad || listed != bad {
				t.Errorf("%d messages were unreadable; after a restart %d are, and %d are listed", bad, after, listed)
			}
		})
	}
}

func TestCloseRepairsLogHeader(t *testing.T) {
	dir := t.TempDir()
	m := fillMailbox(t, openCompressed(t, dir), 24, 3000)
	files, err := filepath.Glob(filepath.Join(dir, "wal/*.log"))
	require(t, err)
	rotFile(t, harness.Rand(t), files[0], true)
	require(t, m.o.Close())
	m.o = openCompressed(t, dir)
	require(t, m.verify())
}
