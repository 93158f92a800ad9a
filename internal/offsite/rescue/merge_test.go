package rescue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/lostgroup"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

var discardLog = slog.New(slog.DiscardHandler)

// testStore is one OSD with its accounts in the root directory.
type testStore struct {
	*stack.Stack
	t        *testing.T
	dir      string
	cm       *objstore.Map
	osd      *osd.OSD
	sessions *uint64
	lacks    []objstore.VolumeID // as a source, like a disk without their groups
}

func newStore(t *testing.T, fsid string) *testStore {
	s := &testStore{t: t, dir: t.TempDir(), sessions: new(uint64), cm: &objstore.Map{
		FSID: fsid, Epoch: 1, Format: objstore.FirstMapFormat, VolumeDepth: 1,
		OSDs: []objstore.OSDInfo{{Weight: 1, Up: true, In: true}}, Mons: []objstore.MonInfo{{Name: "mon.a", Addr: "127.0.0.1:1"}},
		Pools: []objstore.Pool{
			{ID: 0, Name: "meta", Kind: objstore.MetaPool, Size: 1, MinSize: 1, PGs: 2},
			{ID: 1, Name: "data", Kind: objstore.DataPool, Size: 1, MinSize: 1, PGs: 2, ChunkSize: objstore.ChunkSize},
		},
	}}
	s.start()
	return s
}

func (s *testStore) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testStore) start() {
	var err error
	s.osd, err = osd.Open(s.t.Context(), osd.Options{Dir: s.dir, Map: s.cm, Reserve: 1 << 20, Log: discardLog})
	s.must(err)
	*s.sessions++
	s.Stack, err = stack.Open(s.t.Context(), stack.Backend{Map: s.cm, Session: *s.sessions, OSDs: client.Embedded(s.osd)}, stack.Options{Log: discardLog})
	s.must(err)
	s.t.Cleanup(s.stop)
}

func (s *testStore) stop() {
	if s.Stack != nil {
		s.must(errors.Join(s.Close(), s.osd.Close()))
		s.Stack = nil
	}
}

func (s *testStore) restart() {
	s.stop()
	s.start()
}

func (s *testStore) fork() *testStore {
	s.stop()
	other := *s
	other.dir = s.t.TempDir()
	s.must(exec.Command("cp", "-a", "--sparse=always", s.dir+"/.", other.dir).Run())
	s.start()
	other.start()
	return &other
}

// dirAt creates a directory, unless it exists.
func (s *testStore) dirAt(dir string) objstore.Ino {
	r := rescuer{to: Store{s.FS, s.Client}}
	ino, err := r.resolve(s.t.Context(), nodeAt(dir, objstore.Attr{Mode: objstore.ModeDir | 0o700}), true)
	s.must(err)
	return ino
}

func (s *testStore) appendTo(name, text string) objstore.Ino {
	ctx, dir := s.t.Context(), s.dirAt(path.Dir(name))
	attr, err := s.FS.Lookup(ctx, dir, path.Base(name))
	if objstore.Gone(err) {
		attr, err = s.FS.Make(ctx, objstore.Create{Parent: dir, Name: path.Base(name), Mode: objstore.ModeRegular | 0o600})
	}
	s.must(err)
	file, err := s.FS.Open(ctx, attr.Ino)
	s.must(err)
	defer file.Release()
	_, err = file.Write(ctx, []byte(text), attr.Size, cachefs.WriteOptions{})
	s.must(errors.Join(err, file.Fsync(ctx)))
	return attr.Ino
}

func (s *testStore) put(names ...string) {
	for _, name := range names {
		s.appendTo(name, "text")
	}
}

func (s *testStore) apply(c objstore.Change) {
	_, err := s.Client.Apply(s.t.Context(), c, objstore.Committed)
	s.must(err)
}

func (s *testStore) remove(name string) {
	s.must(s.FS.Remove(s.t.Context(), objstore.Remove{Parent: s.dirAt(path.Dir(name)), Name: path.Base(name)}))
}

func (s *testStore) try(opt Options, from ...*testStore) (*Report, error) {
	var disks Disks
	defer func() { s.must(disks.Close()) }()
	for i, source := range from {
		source.stop()
		s.must(disks.Add(s.t.Context(), 0, source.dir, discardLog))
		maps.DeleteFunc(disks.all[i].Volumes, func(vol objstore.VolumeID, _ uint32) bool { return slices.Contains(source.lacks, vol) })
	}
	opt.Progress = func(int64) {}
	return disks.Rescue(s.t.Context(), stack.Options{Log: discardLog}, s.Stack, opt)
}

// rescue also checks that a dry run predicts the result, and that a repetition adds nothing.
func (s *testStore) rescue(from ...*testStore) *Report {
	s.t.Helper()
	before := s.files(&node{attr: objstore.Attr{Ino: rootDir}})
	planned, err := s.try(Options{DryRun: true}, from...)
	s.must(err)
	s.wantFiles(before...)
	report, err := s.try(Options{}, from...)
	s.must(err)
	s.want("failed", report.Failed)
	s.want("planned", slices.Concat(planned.Delivered, planned.Repaired), slices.Concat(report.Delivered, report.Repaired)...)
	after := s.files(&node{attr: objstore.Attr{Ino: rootDir}})
	again, err := s.try(Options{}, from...)
	s.must(err)
	s.want("repeated", slices.Concat(again.Failed, again.Delivered, again.Repaired, again.Saved, again.Held))
	s.wantFiles(after...)
	return report
}

func (s *testStore) files(top *node) (paths []string) {
	for n, err := range walk(s.t.Context(), Store{s.FS, s.Client}, top) {
		if s.must(err); n.attr.Ino.IsVolumeRoot() {
			paths = append(paths, s.files(n)...)
		} else if n.isFile() {
			paths = append(paths, n.path())
		}
	}
	return paths
}

func (s *testStore) want(what string, got []string, want ...string) {
	s.t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		s.t.Errorf("%s: %q, want %q", what, got, want)
	}
}

func (s *testStore) wantFiles(want ...string) {
	s.t.Helper()
	s.want("files", s.files(&node{attr: objstore.Attr{Ino: rootDir}}), want...)
}

func TestEveryHistoryIsMerged(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	short := live.fork()
	short.put("/alice/cur/both", "/alice/sieve", "/carol/cur/1")
	long := short.fork()
	short.put("/alice/cur/short", "/alice/sieve")
	long.put("/alice/cur/long1", "/alice/cur/long2", "/carol/cur/2")
	cur := long.dirAt("/alice/cur")
	long.apply(objstore.Rename{OldParent: cur, OldName: "both", NewParent: cur, NewName: "both:2,S"})
	live.put("/alice/cur/live")
	live.want("created", live.rescue(short, long).Created, "/carol")
	live.wantFiles("/alice/cur/old", "/alice/cur/both:2,S", "/alice/cur/short", "/alice/cur/long1", "/alice/cur/long2", "/alice/cur/live",
		"/alice/rescued-1/sieve", "/alice/rescued-1.2/sieve", "/carol/cur/1", "/carol/cur/2")
}

func TestStaleReplicaResurrectsNothing(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/spam", "/alice/cur/kept")
	stale := live.fork()
	live.remove("/alice/cur/spam")
	live.restart() // purges it
	live.want("deleted", live.rescue(stale).Deleted, "/alice/cur/spam")
	live.wantFiles("/alice/cur/kept")
	_, err := live.try(Options{Deleted: true}, stale)
	live.must(err)
	live.wantFiles("/alice/cur/kept", "/alice/cur/spam")
}

// Both accounts get the same volume ID, and a copy of one template.
func TestReusedVolumeID(t *testing.T) {
	for home, lacks := range map[string][]objstore.VolumeID{"/carol": nil, "/.rescued/rescued-account-2": {objstore.RootVolume}} {
		live := newStore(t, "a")
		live.put("/alice/cur/old")
		lost := live.fork()
		for account, s := range map[string]*testStore{"/carol": lost, "/dave": live} {
			for _, ino := range []objstore.Ino{s.appendTo(account+"/cur/welcome", "hello"), s.dirAt(account)} {
				s.apply(objstore.SetAttr{Ino: ino, Set: objstore.SetAtime | objstore.SetMtime, Atime: 1234, Mtime: 1234})
			}
		}
		lost.put("/carol/cur/private", "/alice/cur/late")
		live.apply(objstore.Rename{OldParent: rootDir, OldName: "alice", NewParent: rootDir, NewName: "alicia"})
		lost.lacks = lacks
		live.rescue(lost, live.fork())
		live.wantFiles("/alicia/cur/old", "/alicia/cur/late", "/dave/cur/welcome", home+"/cur/welcome", home+"/cur/private")
	}
}

// lockedStore refuses all locks until they are released. A single-node store would grant each one.
type lockedStore struct {
	*seal.Store
	released atomic.Bool
}

func (s *lockedStore) Lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	if !s.released.Load() {
		return locks.Answer{}, nil
	}
	return s.Store.Lock(ctx, r)
}

func TestGivenUpAccountIsOpened(t *testing.T) {
	live := newStore(t, "a")
	lost := live.fork()
	lost.put("/alice/cur/1")
	lost.lacks = []objstore.VolumeID{objstore.RootVolume}
	live.apply(objstore.Create{Parent: rootDir, Name: "alice", Mode: lostgroup.ClosedMode})
	cm := live.cm.Clone()
	cm.Epoch, cm.LostGroups = 2, []objstore.LostGroup{{Stride: 1, Count: 1}}
	live.Client.SetMap(cm)

	// A restore has taken the lock, and has not yet written its mark.
	store := &lockedStore{Store: live.Store}
	err := live.FS.Close()
	live.must(err)
	live.FS, err = cachefs.New(store, cachefs.Options{Log: discardLog, Base: t.Context()})
	live.must(err)
	var waiting objstore.Attr
	_, err = live.try(Options{Waiting: func(string) {
		waiting, _ = live.FS.Lookup(t.Context(), rootDir, "alice")
		store.released.Store(true)
	}}, lost)
	if live.must(err); !lostgroup.Closed(waiting) {
		t.Errorf("during a restore, the account has mode %o", waiting.Mode)
	}
	live.wantFiles("/alice/cur/1")
	if top, err := live.FS.Lookup(t.Context(), rootDir, "alice"); err != nil || top.Mode != objstore.ModeDir|0o700 {
		t.Errorf("the account has mode %o: %v", top.Mode, err)
	}
}

func TestPartlyRestoredAccountIsRefused(t *testing.T) {
	for _, mode := range []uint32{lostgroup.ClosedMode, lostgroup.ClosedMode | 0o700, lostgroup.ClosedMode | 0o500} {
		const mark = "/alice/" + lostgroup.RestoreMarkPrefix + "1"
		live := newStore(t, "a")
		live.put("/alice/cur/old", mark)
		lost := live.fork()
		lost.put("/alice/cur/late")
		live.apply(objstore.SetAttr{Ino: live.dirAt("/alice"), Set: objstore.SetMode, Mode: mode &^ objstore.ModeType})
		live.restart()
		for _, dryRun := range []bool{true, false} {
			report, err := live.try(Options{DryRun: dryRun}, lost)
			if len(report.Delivered) > 0 || !strings.Contains(fmt.Sprint(report.Failed), errUnfinished.Error()) {
				t.Errorf("mode %o, dry run %v: %+v, %v", mode, dryRun, report, err)
			}
		}
		live.wantFiles("/alice/cur/old", mark)
	}
}

func TestMdboxIsSavedWholeOrNotAtAll(t *testing.T) {
	files := []string{"/mdbox/storage/m.1", "/mdbox/storage/m.2", "/mdbox/mailboxes/INBOX/dbox-Mails/dovecot.index.log"}
	live, saved := newStore(t, "a"), []string{}
	for _, name := range files {
		live.put("/bob" + name)
		saved = append(saved, "/bob/rescued-1"+name)
	}
	stale, lost := live.fork(), live.fork()
	live.appendTo("/bob"+files[1], "live")
	lost.appendTo("/bob"+files[1], "lost")
	live.want("saved from the stale disk", live.rescue(stale).Saved)
	report := live.rescue(lost)
	if live.want("saved", report.Saved, saved...); !slices.Equal(report.Imports, []Mailbox{{"mdbox", "/bob/rescued-1/mdbox"}}) {
		t.Errorf("to import: %v", report.Imports)
	}
	live.appendTo(saved[2], "import")
	live.want("saved after the import", live.rescue(lost).Saved)
	lost.start()
	lost.appendTo("/bob"+files[2], "copy")
	if report = live.rescue(lost); !slices.Equal(report.Imports, []Mailbox{{"mdbox", "/bob/rescued-1.2/mdbox"}}) {
		t.Errorf("to import from a source with a newer index: %v", report.Imports)
	}
}

func TestRestoredFilesAreNotSaved(t *testing.T) {
	files := []string{"/bob/mdbox/storage/m.1", "/bob/mdbox/mailboxes/INBOX/dbox-Mails/dovecot.index.log", "/bob/same", "/bob/longer"}
	live := newStore(t, "a")
	live.put(files...)
	backup := live.fork()
	for _, name := range files {
		live.remove(name)
		live.put(name)
	}
	live.put(files[0], files[1], files[3])
	live.restart() // purges the old inodes
	live.want("saved", live.rescue(backup).Saved, "/bob/rescued-1/longer")
}

func (s *testStore) loseBody(ino objstore.Ino) {
	extents, err := s.Client.Extents(s.t.Context(), ino, 0, 1)
	s.must(err)
	s.must(s.osd.DropChunks(s.t.Context(), []objstore.ChunkID{extents[0].Chunk}))
}

func TestLargeBodies(t *testing.T) {
	live, large := newStore(t, "a"), strings.Repeat("body", 50_000)
	old := live.appendTo("/alice/cur/old", large)
	names := live.fork()
	late := names.appendTo("/alice/cur/late", large)
	names.put("/alice/cur/small")
	bodies := names.fork()
	bodies.lacks = []objstore.VolumeID{objstore.RootVolume, old.Volume()}
	live.loseBody(old)
	names.loseBody(late)
	live.want("repaired", live.rescue(bodies).Repaired, "/alice/cur/old")

	report, err := live.try(Options{}, names)
	if live.must(err); len(report.Failed) != 1 || !strings.HasPrefix(report.Failed[0], "/alice/cur/late: ") {
		t.Errorf("failed without the body: %q", report.Failed)
	}
	live.want("delivered", report.Delivered, "/alice/cur/small")
	live.want("delivered", live.rescue(names, bodies).Delivered, "/alice/cur/late")
}

func (s *testStore) loseRecord(bad objstore.Ino) {
	s.restart() // Restore writes below the unflushed changes
	var damage volume.Delta
	s.must(s.osd.View(s.cm.Group(bad.Volume()), func(v volume.View) error {
		return v.Scan(nil, nil, func(key, _ []byte) bool {
			if ino, ok := volume.KeyInode(key); ok && ino == bad {
				damage = append(damage, volume.Write{Key: slices.Clone(key)})
			}
			return true
		})
	}))
	s.must(s.osd.Restore(damage))
}

func TestDamagedRecordIsReported(t *testing.T) {
	live := newStore(t, "a")
	lost := live.fork()
	bad := lost.appendTo("/alice/cur/bad", "text")
	lost.put("/alice/cur/good")
	lost.loseRecord(bad)
	report, err := live.try(Options{}, lost)
	if live.must(err); len(report.Failed) != 1 || !strings.Contains(report.Failed[0], "/alice/cur/bad") {
		t.Errorf("failed: %q", report.Failed)
	}
	live.wantFiles("/alice/cur/good")
}

func TestUnrelatedStoreIsRefused(t *testing.T) {
	live, other := newStore(t, "a"), newStore(t, "b")
	for _, s := range []*testStore{live, other} {
		s.apply(objstore.SetAttr{Ino: s.appendTo("/alice/cur/imported", "text"), Set: objstore.SetMtime, Mtime: 1234})
	}
	related := live.fork()
	related.put("/alice/cur/late")
	if _, err := live.try(Options{}, related, other); !errors.Is(err, fault.Foreign) {
		t.Errorf("got %v", err)
	}
	live.wantFiles("/alice/cur/imported")
}
