package kernelcache

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/objstore"
)

const account objstore.VolumeID = 5

var (
	home = objstore.VolumeRoot(account)
	dir  = objstore.Attr{Ino: objstore.MakeIno(account, 2), Mode: objstore.ModeDir}
	file = objstore.Attr{Ino: objstore.MakeIno(account, 3), Mode: objstore.ModeRegular}
)

// fake is the kernel, the store, the helper and the handle of file.
type fake struct {
	*testing.T
	delegation uint64
	expired    bool
	size       uint64
	open       *Size

	mu    sync.Mutex
	calls []string // of the kernel and the helper
}

func (f *fake) note(format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, fmt.Sprintf(format, args...))
}

func (f *fake) DropAttrs(ino objstore.Ino)             { f.note("attrs %v", ino) }
func (f *fake) DropPages(_ objstore.Ino, off, n int64) { f.note("pages %d+%d", off, n) }
func (f *fake) DropName(_ objstore.Ino, name string)   { f.note("name %s", name) }
func (f *fake) Extend(_ objstore.Ino, size uint64)     { f.note("extend %d", size) }
func (*fake) HasInode(objstore.Ino) bool               { return true }

func (*fake) Lookup(context.Context, objstore.Ino, string) (objstore.Attr, error) { return dir, nil }
func (f *fake) GetAttr(context.Context, objstore.Ino) (objstore.Attr, error) {
	return objstore.Attr{Ino: file.Ino, Size: f.size}, nil
}
func (*fake) ObserveSize(objstore.Ino, uint64)       {}
func (f *fake) Loan(objstore.VolumeID) uint64        { return f.delegation }
func (f *fake) Leased(objstore.VolumeID) bool        { return !f.expired }
func (*fake) Ino() objstore.Ino                      { return file.Ino }
func (f *fake) Size(context.Context) (uint64, error) { return f.size, nil }

func (f *fake) Force(objstore.Ino) <-chan struct{}           { f.note("helper"); return nil }
func (f *fake) ForceAcrossPause(objstore.Ino, time.Duration) { f.note("helper") }
func (*fake) IsReplaying(uint32) bool                        { return false }
func (*fake) MovesCachedDir(e objstore.Event) bool           { return e.Kind == objstore.Moved }

func (f *fake) config() Config {
	return Config{Base: f.Context(), Kernel: f, Store: f, OpenFile: func(objstore.Ino) *Size { return f.open }, DirTimeout: time.Second}
}

func (f *fake) want(what string, got, want time.Duration) {
	f.Helper()
	if got != want {
		f.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func (f *fake) wantCalls(what string, want ...string) {
	f.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.calls, want) {
		f.Errorf("%s: got %q, want %q", what, f.calls, want)
	}
	f.calls = nil
}

// inCluster runs a test in simulated time.
func inCluster(t *testing.T, test func(*fake, *Cache, *Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{T: t, open: NewSize()}
		cache, cluster := NewCluster(f.config())
		cache.SetHelper(f)
		test(f, cache, cluster)
	})
}

func TestSingleNode(t *testing.T) {
	f := &fake{T: t, size: 10}
	c := NewSingleNode(f.config(), time.Hour)
	before := c.BeginStat(dir.Ino)
	change := c.BeginChange(dir.Ino, dir.Ino)
	during := c.BeginLookup(home, "new")
	f.want("a new directory", c.AttrTimeout(c.BeginCreate(dir.Ino, "sub"), &dir), time.Second)
	change.End()
	f.want("a directory that was read before a change", c.GetAttrTimeout(before, &dir), 0)
	f.want("one that was read during it", c.AttrTimeout(during, &dir), 0)
	f.want("one that was read after it", c.GetAttrTimeout(c.BeginStat(dir.Ino), &dir), time.Second)
	f.want("a file", c.AttrTimeout(during, &file), time.Hour)
	f.want("a lock's name", c.LockNameTimeout(during), delegatedTimeout)

	c.Opened(NewSize(), f, 1, 0)
	c.AfterRename(objstore.Rename{OldParent: home, NewParent: dir.Ino})
	f.wantCalls("a delivery")
	c.AfterRename(objstore.Rename{OldParent: 1, NewParent: 2, Exchange: true})
	f.wantCalls("an exchange of accounts", "pages 0+0", "pages 0+0")
}

func TestFilesAreCachedOnlyUnderOneDelegation(t *testing.T) {
	inCluster(t, func(f *fake, c *Cache, cluster *Cluster) {
		undelegated := c.BeginLookup(home, "a")
		f.delegation = 1
		f.want("a name from before the delegation", c.NameTimeout(undelegated), 0)
		ticket := c.BeginLookup(home, "b")
		f.want("a name", c.NameTimeout(ticket), delegatedTimeout)
		f.want("attributes", c.AttrTimeout(ticket, &file), delegatedTimeout)
		f.want("attributes from another volume", c.AttrTimeout(ticket, &objstore.Attr{Ino: 9}), 0)
		f.want("a directory's name", c.DirNameTimeout(c.BeginCreate(home, "sub")), delegatedTimeout)
		f.want("the wait of a recall", time.Until(cluster.Kept(account)), delegatedTimeout+transitTime)
		cluster.Forget(account)
		f.wantCalls("a recall", "name b", "attrs 5:3")
		f.delegation = 2
		f.want("a name from an earlier delegation", c.NameTimeout(ticket), 0)
		for i := range maxRecords {
			c.NameTimeout(c.BeginLookup(home, strconv.Itoa(i)))
		}
		if cluster.Forget(account) {
			f.Error("a recall does not wait for names without a record")
		}
		c.SetLeaving(true)
		f.want("a name before a reload", c.NameTimeout(c.BeginLookup(home, "c")), 0)
	})
}

func TestOtherHostWaitsForDirName(t *testing.T) {
	inCluster(t, func(f *fake, c *Cache, cluster *Cluster) {
		rmdir := func(name string) time.Duration {
			e := objstore.Event{Kind: objstore.Removed, Type: objstore.ModeDir, Dir: home, Name: name}
			return max(0, time.Until(cluster.Stale(e)))
		}
		ticket := c.BeginLookup(home, "a")
		f.want("without a reservation", c.DirNameTimeout(ticket), 0)
		ticket, _ = c.ReserveDirName(ticket)
		f.want("with one", c.DirNameTimeout(ticket), time.Second)
		f.expired = true
		f.want("without a lease", c.DirNameTimeout(ticket), 0)
		f.want("removal", rmdir("a"), time.Second+transitTime)
		f.want("removal of an uncached name", rmdir("b"), 0)
		c.BeforeRename(objstore.Rename{OldParent: home, OldName: "a", NewParent: home, NewName: "b"})
		f.want("removal after a local rename", rmdir("b"), time.Second+transitTime)
		move := objstore.Event{Kind: objstore.Moved, Type: objstore.ModeDir, Dir: home, Name: "c", NewDir: dir.Ino, NewName: "c"}
		f.want("a move that needs a replay", time.Until(cluster.Stale(move)), transitTime)
		f.want("a lookup of its new name", time.Until(cluster.MoveDeadline(dir.Ino, "c")), transitTime)
		cluster.Inherit()
		f.want("removal after a reload", rmdir("d"), time.Second+transitTime)
	})
}

func TestReleaseDropsDirAttrs(t *testing.T) {
	inCluster(t, func(f *fake, c *Cache, cluster *Cluster) {
		ticket := c.BeginStat(dir.Ino)
		f.want("GETATTR", c.GetAttrTimeout(ticket, &dir), time.Second)
		f.want("another request", c.AttrTimeout(ticket, &dir), 0)
		if _, drop := cluster.DropDirs(account); !drop() {
			f.Error("the release must wait")
		}
		f.wantCalls("the release", "attrs 5:2")
		f.want("a GETATTR that overlaps it", c.GetAttrTimeout(ticket, &dir), 0)
		cluster.Inherit()
		if _, drop := cluster.DropDirs(account); drop() {
			f.Error("the release ignores the directories of an earlier process")
		}
	})
}

func TestSizeIsAnnouncedBeforeResponse(t *testing.T) {
	inCluster(t, func(f *fake, c *Cache, cluster *Cluster) {
		stat := func(thread uint32, size uint64) time.Duration {
			began := time.Now()
			f.size = size
			c.Sizes.Publish(f.Context(), thread, &objstore.Attr{Ino: file.Ino, Size: size})
			return time.Since(began)
		}
		f.size = 100
		c.Opened(f.open, f, 1, unix.O_APPEND)
		f.wantCalls("open", "extend 100")
		stat(1, 100)
		f.wantCalls("the same size")
		stat(1, 150)
		f.wantCalls("a larger size", "pages 100+50", "extend 150")
		f.size = 160
		cluster.Resized(file.Ino, f.size)
		f.wantCalls("another host's append", "pages 150+10", "extend 160")
		stat(1, 20)
		f.wantCalls("a smaller size", "pages 20+0", "helper")

		for thread, want := range map[uint32]time.Duration{1: 0, 2: applyWait} {
			if _, err := c.Sizes.ForceReply(1, file.Ino, true, func() (objstore.Attr, error) { return file, nil }); err != nil {
				f.Fatal(err)
			}
			f.want(fmt.Sprint("after a truncation by thread 1, the wait of thread ", thread), stat(thread, 30), want)
		}
	})
}
