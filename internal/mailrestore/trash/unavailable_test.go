package trash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
)

const (
	flakyVolume = objstore.VolumeID(2)
	messageText = "Subject: test\n\n"
)

var domainUsers = []string{"alice", "bob", "carol"} // their volumes count from 1

// removedDomain is a Source whose trash has a domain with one message in each account.
// Some of the requests for flakyVolume fail.
type removedDomain struct {
	merge.Source
	fails func(request int) error

	mu       sync.Mutex
	requests int
	entries  map[objstore.VolumeID][]objstore.TrashEntry
}

// openRemovedDomain returns the trash of the domain's path.
func openRemovedDomain(t *testing.T, fails func(request int) error) (*Mount, *removedDomain) {
	dir, root := t.TempDir(), objstore.VolumeRoot(objstore.RootVolume)
	s := &removedDomain{fails: fails, entries: map[objstore.VolumeID][]objstore.TrashEntry{}}
	add := func(vol objstore.VolumeID, parent, ino objstore.Ino, name string, mode uint32) {
		a := ownAttr(ino, mode)
		if a.IsRegular() {
			a.Size = uint64(len(messageText))
		}
		id := objstore.TrashID{Deleted: int64(len(s.entries[vol]) + 1), Ino: ino}
		s.entries[vol] = append(s.entries[vol], objstore.TrashEntry{TrashID: id, Parent: parent, Name: name, Attr: a})
	}
	domain := root + 1
	for i, user := range domainUsers {
		vol := objstore.VolumeID(i + 1)
		top := objstore.VolumeRoot(vol)
		add(vol, top+1, top+2, "1.M1P1."+user, objstore.ModeRegular)
		add(vol, top, top+1, "cur", objstore.ModeDir)
		add(objstore.RootVolume, domain, top, user, objstore.ModeDir)
	}
	add(objstore.RootVolume, root, domain, "example.org", objstore.ModeDir)
	m, err := open(dir+"/example.org", dir, s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	m.Store = rootedStore{m.Store}
	return m, s
}

// rootedStore gives a plain directory the inode number of a store's root.
type rootedStore struct{ merge.Store }

func (s rootedStore) Stat(ctx context.Context, path string) (*objstore.Attr, error) {
	a, err := s.Store.Stat(ctx, path)
	if a != nil && path == s.Root() {
		a.Ino = objstore.VolumeRoot(objstore.RootVolume)
	}
	return a, err
}

func ownAttr(ino objstore.Ino, mode uint32) objstore.Attr {
	return objstore.Attr{Ino: ino, Mode: mode | 0o700, Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}
}

func (s *removedDomain) request(vol objstore.VolumeID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if vol != flakyVolume || s.fails == nil {
		return nil
	}
	s.requests++
	return s.fails(s.requests)
}

func (s *removedDomain) List(_ context.Context, vol objstore.VolumeID, _ objstore.TrashID) ([]objstore.TrashEntry, error) {
	if err := s.request(vol); err != nil {
		return nil, err
	}
	return slices.Clone(s.entries[vol]), nil
}

func (s *removedDomain) Remove(_ context.Context, vol objstore.VolumeID, ids []objstore.TrashID) error {
	if err := s.request(vol); err != nil {
		return err
	}
	s.entries[vol] = slices.DeleteFunc(s.entries[vol], func(e objstore.TrashEntry) bool { return slices.Contains(ids, e.TrashID) })
	return nil
}

func (s *removedDomain) Stat(_ context.Context, ino objstore.Ino) (merge.Inode, error) {
	return merge.Inode{Attr: ownAttr(ino, objstore.ModeDir)}, s.request(ino.Volume())
}

func (s *removedDomain) Read(_ context.Context, ino objstore.Ino, off, length uint64) ([]byte, error) {
	return []byte(messageText[off:min(off+length, uint64(len(messageText)))]), s.request(ino.Volume())
}

func (s *removedDomain) NextData(_ context.Context, ino objstore.Ino, off uint64) (start, length uint64, _ error) {
	return off, uint64(len(messageText)) - off, s.request(ino.Volume())
}

func (s *removedDomain) Quotas(_ context.Context, dir objstore.Ino) (merge.Quotas, error) {
	return merge.Quotas{}, s.request(dir.Volume())
}

func (*removedDomain) MayHaveDamage(context.Context) bool { return false }

func (*removedDomain) Record(context.Context, error, audit.Command, ...string) {}

// wantOnlyFlakyLeft checks that the other accounts have left the trash, and that the rest has kept its path.
func (s *removedDomain) wantOnlyFlakyLeft(t *testing.T) {
	t.Helper()
	var names []string
	for _, e := range s.entries[objstore.RootVolume] {
		names = append(names, e.Name)
	}
	if len(s.entries[1])+len(s.entries[3]) > 0 || !slices.Equal(names, []string{"bob", "example.org"}) {
		t.Errorf("the trash has %q, and %d and %d entries in the available accounts", names, len(s.entries[1]), len(s.entries[3]))
	}
}

// atEachRequest runs a test with an outage from each request on, and with one of that request alone.
func atEachRequest(t *testing.T, test func(t *testing.T, m *Mount, s *removedDomain)) {
	for _, cause := range []error{objstore.Unavailable, &os.PathError{Op: "stat", Path: "cur", Err: unix.EAGAIN}} {
		for _, lasting := range []bool{true, false} {
			for first, reached := 1, true; reached; first++ {
				reached = false
				t.Run(fmt.Sprintf("%v, request %d, lasting %t", cause, first, lasting), func(t *testing.T) {
					m, s := openRemovedDomain(t, func(request int) error {
						if request == first || lasting && request > first {
							reached = true
							return cause
						}
						return nil
					})
					test(t, m, s)
				})
			}
		}
	}
}

func restoreAll(t *testing.T, m *Mount) (merge.Restored, error) {
	return m.Restore(t.Context(), merge.RestoreOptions{Progress: func(int64, int64) {}})
}

func TestRestoreSkipsAccountThatBecomesUnavailable(t *testing.T) {
	interruptions := 0
	atEachRequest(t, func(t *testing.T, m *Mount, s *removedDomain) {
		result, err := restoreAll(t, m)
		if err != nil && !strings.Contains(err.Error(), "unavailable accounts were skipped (1)") {
			t.Errorf("the restore has stopped: %v", err)
		}
		if err != nil || len(result.Failed) > 0 {
			interruptions++
			s.wantOnlyFlakyLeft(t)
			s.fails = nil
			result, err = restoreAll(t, m)
		}
		if err != nil || len(result.Failed) > 0 {
			t.Fatalf("the repeated restore: %+v, %v", result.Failed, err)
		}
		for _, user := range domainUsers {
			files, err := filepath.Glob(filepath.Join(m.Path, user, "cur", "*"))
			if err != nil || len(files) != 1 {
				t.Errorf("%s has the messages %q: %v", user, files, err)
			}
		}
	})
	if interruptions == 0 {
		t.Error("no outage has interrupted a restore")
	}
}

func TestPurgeSkipsAccountThatBecomesUnavailable(t *testing.T) {
	atEachRequest(t, func(t *testing.T, m *Mount, s *removedDomain) {
		_, err := m.Purge(t.Context(), merge.Period{}, false)
		if err != nil && !strings.Contains(err.Error(), "unavailable accounts were skipped (1)") {
			t.Errorf("the purge has stopped: %v", err)
		}
		if left := len(s.entries[1]) + len(s.entries[3]); left > 0 {
			t.Errorf("the available accounts still have %d entries", left)
		}
		if s.fails = nil; err != nil {
			_, err = m.Purge(t.Context(), merge.Period{}, false)
		}
		if err != nil && !errors.Is(err, objstore.NotFound) {
			t.Errorf("the repeated purge: %v", err)
		}
		for vol, entries := range s.entries {
			if len(entries) > 0 {
				t.Errorf("volume %d still has %+v", vol, entries)
			}
		}
	})
}

// An account that returns after the check of its owner must not be handed over unchecked.
func TestHandoverNeedsEveryAccount(t *testing.T) {
	m, _ := openRemovedDomain(t, func(request int) error {
		if request == 1 {
			return objstore.Unavailable
		}
		return nil
	})
	to, err := merge.ParseFolder(m.Root() + "/other/Maildir")
	if err != nil {
		t.Fatal(err)
	}
	r := &restorer{Restore: &merge.Restore{Mount: m.Mount, RestoreOptions: merge.RestoreOptions{To: to}}, trash: m}
	if err := r.checkOneOwner(t.Context()); !errors.Is(err, objstore.Unavailable) {
		t.Errorf("the check has passed without an account: %v", err)
	}
}
