package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// folderModel is the expected state of a large Maildir folder.
type folderModel struct {
	t     *testing.T
	r     *rand.Rand
	names []string          // in cur, in the order of a listing
	files map[string][]byte // by the names in folderFiles
}

var folderFiles = []string{"dovecot-uidlist", "dovecot.index.log", "dovecot.index.cache"}

// newFolderModel fills an account. Each control file gets a large chunk and several small bodies.
func newFolderModel(m mailbox, messages int) *folderModel {
	f := &folderModel{t: m.t, r: harness.Rand(m.t), files: map[string][]byte{}}
	for range messages {
		name := f.newName() + ":2,"
		succeeds(f.t, os.WriteFile(m.path("cur/"+name), nil, 0o600))
		f.names = append(f.names, name)
	}
	for _, name := range folderFiles {
		for _, size := range []int{300_000, 30_000, 30_000, 30_000, 30_000} {
			f.write(m, name, len(f.files[name]), size)
		}
	}
	return f
}

func (f *folderModel) newName() string {
	return fmt.Sprintf("1700000000.M%016x.%s.example.org", f.r.Uint64(), strings.Repeat("mx", 50))
}

// write stores incompressible bytes.
func (f *folderModel) write(m mailbox, name string, off, size int) {
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(f.r.Uint32())
	}
	file, err := os.OpenFile(m.path(name), os.O_CREATE|os.O_WRONLY, 0o600)
	succeeds(f.t, err)
	_, err = file.WriteAt(data, int64(off))
	succeeds(f.t, errors.Join(err, file.Close()))
	f.files[name] = slices.Replace(f.files[name], off, min(off+size, len(f.files[name])), data...)
}

func (f *folderModel) deliver(m mailbox) (name string) {
	name = f.newName()
	m.deliver(name)
	for _, file := range folderFiles {
		f.write(m, file, len(f.files[file]), 70)
	}
	return name
}

func (f *folderModel) markRead(m mailbox, name string) {
	succeeds(f.t, os.Rename(m.path("new/"+name), m.path("cur/"+name+":2,S")))
	f.names = append(f.names, name+":2,S")
}

func (f *folderModel) change(m mailbox) {
	i, file := f.r.IntN(len(f.names)), folderFiles[f.r.IntN(len(folderFiles))]
	path, off := m.path("cur/"+f.names[i]), f.r.IntN(len(f.files[file])+1)
	switch f.r.IntN(6) {
	case 0:
		f.markRead(m, f.deliver(m))
	case 1:
		succeeds(f.t, os.Rename(path, path+"F"))
		f.names[i] += "F"
	case 2:
		succeeds(f.t, os.Remove(path))
		f.names = slices.Delete(f.names, i, i+1)
	case 3:
		f.write(m, file, off, 1+f.r.IntN(2000))
	case 4:
		f.write(m, file, len(f.files[file]), 1+f.r.IntN(100_000))
	case 5:
		succeeds(f.t, os.Truncate(m.path(file), int64(off)))
		f.files[file] = f.files[file][:off]
	}
}

func (f *folderModel) check(m mailbox) {
	f.t.Helper()
	for _, name := range folderFiles {
		if got, err := os.ReadFile(m.path(name)); err != nil || !bytes.Equal(got, f.files[name]) {
			f.t.Fatalf("host %s reads %d wrong bytes from %s, which has %d: %v", m.host.name, len(got), name, len(f.files[name]), err)
		}
	}
	dir, err := os.Open(m.path("cur"))
	succeeds(f.t, err)
	got, err := dir.Readdirnames(0)
	succeeds(f.t, errors.Join(err, dir.Close()))
	if !slices.Equal(got, f.names) {
		f.t.Fatalf("host %s lists %d names, which differ from the %d in the folder", m.host.name, len(got), len(f.names))
	}
}

// receivedBytes counts all traffic to a host that has its own network namespace.
func (m mailbox) receivedBytes() (n int) {
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", m.host.daemon.Pid()))
	succeeds(m.t, err)
	_, counters, _ := strings.Cut(string(table), "eth0:")
	_, err = fmt.Sscan(counters, &n)
	succeeds(m.t, err)
	return n
}

// TestLargeFolderOnTwoHosts checks that hosts fetch only the changed parts of a folder, and miss no change.
func TestLargeFolderOnTwoHosts(t *testing.T) {
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			if !encrypted {
				harness.Long(t)
			}
			s := &handoverSite{cluster: bareCluster(t)}
			s.net = harness.NewNetwork(t)
			s.startWithGroups(fewGroups)
			s.found(3)
			s.healthy(3)
			var options []string
			if encrypted {
				s.run("key", "create", "--key-file", s.path("keys"))
				options = []string{"key-file=" + s.path("keys"), "encrypt"}
			}
			s.a, s.b = s.mailHost("a"), s.mailHost("b")
			s.a.point, s.a.daemon = s.mount("a", options...)
			s.b.point, s.b.daemon = s.mount("b", options...)
			a, b := s.newAccount(t)
			f := newFolderModel(a, harness.Scale(400, 6000))
			f.checkTraffic(a, b)
			f.checkRandomChanges(a, b)
			if encrypted {
				f.checkDestroyedKey(s.cluster, a, b)
			}
		})
	}
}

// checkTraffic has a limit that the listing, a bundle or any one file would exceed by itself.
// It judges the cheapest of several rounds, because a leader change empties the caches.
func (f *folderModel) checkTraffic(a, b mailbox) {
	const rounds, limit = 4, 30_000
	var received []int
	for range rounds {
		a.takeOver()
		name := f.deliver(a)
		before := b.receivedBytes()
		f.check(b)
		f.markRead(b, name)
		f.check(b)
		received = append(received, b.receivedBytes()-before)
	}
	f.t.Logf("the reading host received %v bytes", received)
	if slices.Min(received) > limit {
		f.t.Errorf("each message cost more than %d bytes", limit)
	}
}

func (f *folderModel) checkRandomChanges(hosts ...mailbox) {
	for range harness.Scale(20, 150) {
		m := hosts[f.r.IntN(len(hosts))]
		if f.r.IntN(15) == 0 {
			m.takeOver()
		}
		for range 1 + f.r.IntN(3) {
			f.change(m)
		}
		f.check(hosts[f.r.IntN(len(hosts))])
	}
}

func (f *folderModel) checkDestroyedKey(c *cluster, a, b mailbox) {
	name := folderFiles[0]
	f.write(a, name, 0, 300_000)
	f.check(b)
	f.write(a, name, len(f.files[name]), 1) // invalidates the kernel's pages on host b
	c.run("destroy-keys", "--yes", a.path(""))
	if data, err := os.ReadFile(b.path(name)); len(data) > 0 || !errors.Is(err, unix.EACCES) {
		f.t.Errorf("read %d bytes after the key was destroyed: got %v, want EACCES", len(data), err)
	}
}
