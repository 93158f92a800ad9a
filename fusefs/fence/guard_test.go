package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/storetest"
	"pillarbox/fusefs/caller"
	"pillarbox/fusefs/caller/callertest"
	"pillarbox/fusefs/fence/dotlock"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

var top = objstore.VolumeRoot(objstore.RootVolume)

// leasedStore is a store in memory that can report lost changes.
type leasedStore struct {
	*storetest.Store
	losses uint64
	lostAt time.Time
}

func (*leasedStore) Leased(objstore.VolumeID) bool                                { return true }
func (*leasedStore) Loan(objstore.VolumeID) uint64                                { return 0 }
func (s *leasedStore) Lost(objstore.VolumeID) (uint64, time.Time)                 { return s.losses, s.lostAt }
func (*leasedStore) Pin(ctx context.Context, _ objstore.VolumeID) context.Context { return ctx }

// mount is a Guard with simulated processes. It is its own KernelCache.
type mount struct {
	*testing.T
	*Guard
	store   leasedStore
	host    callertest.Host
	dropped []objstore.Ino
}

func (*mount) Changing(objstore.Ino) func() { return func() {} }
func (m *mount) DropDir(dir objstore.Ino)   { m.DropAttrs(dir) }
func (m *mount) DropAttrs(ino objstore.Ino) { m.dropped = append(m.dropped, ino) }

// run runs a test in simulated time.
func run(t *testing.T, test func(*mount)) {
	synctest.Test(t, func(t *testing.T) {
		m := &mount{T: t, store: leasedStore{Store: storetest.New()}}
		fs, err := cachefs.New(&m.store, cachefs.Options{Base: context.Background()})
		m.want("open the store", err, nil)
		defer func() { m.want("close the store", fs.Close(), nil) }()
		m.Guard = New(Config{FS: fs, Callers: &m.host, Kernel: m, Journal: new(dotlock.Journal), Log: slog.New(slog.DiscardHandler)})
		test(m)
	})
}

func (m *mount) want(what string, got, want error) {
	m.Helper()
	if !errors.Is(got, want) {
		m.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (m *mount) mkdir(name string) objstore.Ino {
	a, err := m.fs.Make(m.Context(), objstore.Create{Parent: top, Name: name, Mode: objstore.ModeDir | 0o700})
	m.want("mkdir", err, nil)
	return a.Ino
}

func (m *mount) expireLease() { m.fs.Void(func(objstore.VolumeID) bool { return true }, true) }

func (m *mount) loseChanges() {
	m.store.losses, m.store.lostAt = m.store.losses+1, time.Now()
	m.expireLease()
}

func (m *mount) create(p *callertest.Process, dir objstore.Ino, name string) *File {
	m.Helper()
	c := objstore.Create{Parent: dir, Name: name, Mode: objstore.ModeRegular | 0o600}
	_, h, err := m.Create(m.Context(), p.PID, syscall.O_RDWR|syscall.O_EXCL, c, (*cachefs.FS).Create)
	m.want("create "+name, err, nil)
	f := &File{Handle: h}
	m.Track(f, p.PID)
	return f
}

// unlink has a process remove a file that another one has just created.
func (m *mount) unlink(p *callertest.Process, dir objstore.Ino, name string) error {
	m.Release(m.create(m.host.Start(caller.NotDovecot), dir, name))
	return m.Remove(m.Context(), p.PID, objstore.Remove{Parent: dir, Name: name})
}

func (m *mount) mayWrite(p *callertest.Process, f *File) (ran bool) {
	err := m.ChangeData(m.Context(), p.PID, f.Ino(), func(context.Context) error { ran = true; return nil })
	if !ran {
		m.want("a refused write", err, objstore.Fenced)
	}
	return ran
}

func TestFencedFileRestrictsProcessUntilClose(t *testing.T) {
	run(t, func(m *mount) {
		owner, child, other := m.host.Start(caller.NotDovecot), m.host.Start(caller.NotDovecot), m.host.Start(caller.NotDovecot)
		child.Parent = owner.PID
		f := m.create(owner, top, "log")
		m.loseChanges()
		m.want("unlink by the owner", m.unlink(owner, top, "a"), objstore.Fenced)
		m.want("unlink by its child", m.unlink(child, top, "b"), objstore.Fenced)
		m.want("unlink by another process", m.unlink(other, top, "c"), nil)
		m.want("unlink of a lock", m.unlink(owner, top, "a.lock"), nil)
		m.want("unlink of a message", m.unlink(owner, m.mkdir("cur"), "message"), nil)
		m.want("seek", m.CheckSize(owner.PID, f), objstore.Fenced)
		m.want("stat", m.CheckStat(owner.PID, f.Ino()), objstore.Fenced)
		owner.Call.Kind = caller.Restartable
		m.want("permission check of an open", m.CheckStat(owner.PID, f.Ino()), nil)
		m.Closed(f, child.PID)
		m.want("unlink after the child's close", m.unlink(owner, top, "d"), objstore.Fenced)
		m.Closed(f, owner.PID)
		m.want("unlink after the close", m.unlink(owner, top, "e"), nil)
		if m.Release(f); len(m.files.tracked)+len(m.files.fenced)+len(m.files.users) > 0 {
			m.Errorf("the table is not empty: %+v", m.files)
		}
	})
}

func TestFencesSpareAProcessWithAReusedID(t *testing.T) {
	for _, name := range []string{"log", maildir.UIDListLock} {
		run(t, func(m *mount) {
			owner := m.host.Start(caller.Session)
			defer m.Release(m.create(owner, top, name)) // as if a child had inherited it
			m.loseChanges()
			time.Sleep(time.Second)
			next, child := m.host.Reuse(owner), m.host.Start(caller.Session)
			child.Parent = next.PID
			for _, p := range []*callertest.Process{next, child} {
				m.want("unlink by a later process", m.unlink(p, top, maildir.UIDListFile), nil)
				f := m.create(p, top, fmt.Sprint("index", p.PID))
				m.Locked(f, p.PID)
				if m.Release(f); p.HasEnded() {
					m.Errorf("process %d was killed for another one's %s", p.PID, name)
				}
			}
		})
	}
}

func TestFencedProcessPublishesNoFile(t *testing.T) {
	for role, want := range map[caller.Role]error{caller.NotDovecot: objstore.Fenced, caller.Agent: nil} {
		run(t, func(m *mount) {
			owner, other := m.host.Start(role), m.host.Start(caller.NotDovecot)
			f := m.create(owner, top, "staged")
			link := func(p *callertest.Process, name string) error {
				_, err := m.Link(m.Context(), p.PID, objstore.Link{Ino: f.Ino(), Parent: top, Name: name})
				return err
			}
			m.want("a link before the loss", link(owner, "a"), nil)
			m.loseChanges()
			m.want("a link by the owner", link(owner, "b"), want)
			m.want("a link of a lock", link(owner, "b.lock"), nil)
			m.want("a link by another process", link(other, "c"), nil)
			m.Closed(f, owner.PID)
			m.want("a link after the close", link(owner, "d"), nil)
		})
	}
}

func TestRefusalKicksOnlyDovecot(t *testing.T) {
	run(t, func(m *mount) {
		postfix, lda := m.host.Start(caller.NotDovecot), m.host.Start(caller.Agent)
		lmtp, imap := m.host.Start(caller.LMTP), m.host.Start(caller.Session)
		f, lock := m.create(postfix, top, "log"), m.create(imap, top, maildir.UIDListLock)
		for _, p := range []*callertest.Process{postfix, lda, lmtp, imap} {
			for _, err := range []error{objstore.Quota, objstore.Unavailable, cachefs.ErrLost} {
				m.want("write", m.ChangeData(m.Context(), p.PID, f.Ino(), func(context.Context) error { return err }), err)
			}
			if p.HasEnded() != (p == imap) {
				m.Errorf("process %d has ended: %t", p.PID, p.HasEnded())
			}
		}
		if m.HoldsLockFile(lock.Ino()) {
			m.Error("the killed session keeps its lock")
		}
		if !m.mayWrite(postfix, f) || m.mayWrite(lda, f) || m.mayWrite(lmtp, f) {
			m.Error("exactly Dovecot's agents must be barred")
		}
		lmtp.Idle.Store(true)
		if time.Sleep(2 * liftPoll); !m.mayWrite(lmtp, f) {
			m.Error("LMTP stays barred after its message")
		}
	})
}

func TestBarredProcessMayOnlyRollBack(t *testing.T) {
	run(t, func(m *mount) {
		lda, inbox := m.host.Start(caller.Agent), m.mkdir("new")
		m.Kick(lda.PID, top.Volume())
		m.want("temporary file", m.unlink(lda, m.mkdir("tmp"), "any"), nil)
		m.want("its own message", m.unlink(lda, inbox, fmt.Sprintf("1.M2P%d.host", lda.PID)), nil)
		m.want("another message", m.unlink(lda, inbox, "1.M2P999.host"), objstore.Fenced)
		m.want("an index", m.unlink(lda, top, "dovecot.index"), objstore.Fenced)
		original := m.create(m.host.Start(caller.NotDovecot), inbox, "original")
		_, err := m.Link(m.Context(), lda.PID, objstore.Link{Ino: original.Ino(), Parent: inbox, Name: "copy"})
		m.want("a link", err, objstore.Fenced)
		m.want("a copy", m.CheckSource(lda.PID, original.Ino()), objstore.Fenced)
		m.want("a copy from another account", m.CheckSource(lda.PID, objstore.VolumeRoot(top.Volume()+1)), nil)
	})
}

func TestOnlyDovecotReadsFencedFile(t *testing.T) {
	for role, want := range map[caller.Role]error{caller.NotDovecot: objstore.Fenced, caller.Agent: nil} {
		run(t, func(m *mount) {
			p := m.host.Start(role)
			f := m.create(p, top, "log")
			m.loseChanges()
			_, err := m.Read(m.Context(), p.PID, f, make([]byte, 1), 0)
			m.want("read", err, want)
		})
	}
}

func TestNewLockAfterLostOneKicks(t *testing.T) {
	run(t, func(m *mount) {
		imap := m.host.Start(caller.Session)
		m.Release(m.create(imap, top, maildir.UIDListLock))
		f := m.create(imap, top, "log")
		if m.Locked(f, imap.PID); imap.HasEnded() {
			m.Fatal("the session has ended without a loss")
		}
		m.expireLease()
		if m.Locked(f, imap.PID); !imap.HasEnded() {
			m.Error("the session continues")
		}
	})
}

func TestOutageEndsOnlySessionWithOpenIndex(t *testing.T) {
	run(t, func(m *mount) {
		idle, busy := m.host.Start(caller.Session), m.host.Start(caller.Session)
		m.create(busy, top, "log")
		m.EndSession(idle.PID, top.Volume())
		m.EndSession(busy.PID, top.Volume())
		if idle.HasEnded() || !busy.HasEnded() {
			m.Errorf("ended without an index: %t, with one: %t", idle.HasEnded(), busy.HasEnded())
		}
	})
}

func TestLookupRemovesLockOfCrashedDovecot(t *testing.T) {
	run(t, func(m *mount) {
		lda := m.host.Start(caller.Agent)
		m.Release(m.create(lda, top, maildir.UIDListLock))
		list := m.create(lda, top, maildir.UIDListFile)
		for _, want := range []error{nil, objstore.NotFound} {
			m.CloseFailed(lda.PID, list.Ino())
			_, err := m.Lookup(m.Context(), top, maildir.UIDListLock)
			m.want("lookup", err, want)
			lda.Exiting = true
		}
		if !slices.Equal(m.dropped, []objstore.Ino{list.Ino(), top}) {
			m.Errorf("the kernel has dropped %v, not the list and its directory", m.dropped)
		}
	})
}

func TestLossIsReportedOnceToEachThread(t *testing.T) {
	run(t, func(m *mount) {
		syncDir := func(p *callertest.Process) error { return m.SyncDir(m.Context(), p.PID, top, m.OpenDir(p.PID, top)) }
		older := m.host.Start(caller.Agent)
		m.loseChanges()
		time.Sleep(time.Second)
		for _, p := range []*callertest.Process{older, m.host.Start(caller.NotDovecot)} {
			m.want("first sync", syncDir(p), cachefs.ErrLost)
			m.want("second sync", syncDir(p), nil)
		}
		m.want("sync by a new Dovecot process", syncDir(m.host.Start(caller.Agent)), nil)
		f, script := m.create(older, top, "message"), m.host.Start(caller.NotDovecot)
		for _, want := range []error{cachefs.ErrLost, nil} {
			m.want("sync of a read-only file", m.SyncFile(script.PID, f, false, func() error { return nil }), want)
		}
	})
}
