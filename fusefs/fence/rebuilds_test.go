package fence

import (
	"slices"
	"testing"
	"time"

	"pillarbox/fusefs/caller"
	"pillarbox/fusefs/caller/callertest"
	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

func TestDeliveriesAvoidMdboxFilesAfterALoss(t *testing.T) {
	for name, interrupt := range map[string]func(*mount){
		"lost changes": (*mount).loseChanges,
		"a dead mount": func(m *mount) { m.FollowDeadMount() },
		"a kick":       func(m *mount) { m.Kick(m.host.Start(caller.Session).PID, objstore.RootVolume) },
		"a lost lock": func(m *mount) {
			f := m.create(m.host.Start(caller.Agent), top, maildir.MapLogFile)
			f.Fence()
			m.Release(f)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(m *mount) {
				lmtp, other := m.host.Start(caller.LMTP), m.host.Start(caller.NotDovecot)
				data, mbox := m.create(lmtp, top, "m.7"), m.create(lmtp, top, "inbox")
				if m.Kick(other.PID, objstore.RootVolume); m.DivertsAppend(lmtp.PID, data) {
					m.Error("a delivery is diverted before the loss")
				}
				if interrupt(m); !m.DivertsAppend(lmtp.PID, data) {
					m.Error("a delivery may append after the loss")
				}
				if m.DivertsAppend(other.PID, data) || m.DivertsAppend(lmtp.PID, mbox) {
					m.Error("another program or file is diverted")
				}
				if time.Sleep(rebuildTime); m.DivertsAppend(lmtp.PID, data) {
					m.Error("deliveries stay diverted")
				}
			})
		})
	}
}

func TestUnlockAfterAnInterruptionTouchesTheUIDList(t *testing.T) {
	for name, c := range map[string]struct {
		remover func(m *mount, owner *callertest.Process) *callertest.Process
		touches bool
	}{
		"the owner":       {func(_ *mount, owner *callertest.Process) *callertest.Process { return owner }, false},
		"another process": {func(m *mount, _ *callertest.Process) *callertest.Process { return m.host.Start(caller.Session) }, true},
		"the barred owner": {func(m *mount, owner *callertest.Process) *callertest.Process {
			m.Kick(owner.PID, objstore.RootVolume)
			return owner
		}, true},
		"the fenced owner": {func(m *mount, owner *callertest.Process) *callertest.Process {
			m.create(owner, top, "dovecot.index.log").Fence()
			return owner
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(m *mount) {
				owner := m.host.Start(caller.Agent)
				list := m.create(owner, top, maildir.UIDListFile).Ino()
				m.create(owner, top, maildir.UIDListLock)
				before, err := m.fs.GetAttr(m.Context(), list)
				m.want("stat", err, nil)
				m.want("unlock", m.Remove(m.Context(), c.remover(m, owner).PID, objstore.Remove{Parent: top, Name: maildir.UIDListLock}), nil)
				after, err := m.fs.GetAttr(m.Context(), list)
				m.want("stat", err, nil)
				if touched := after.Mtime != before.Mtime && slices.Contains(m.dropped, list); touched != c.touches {
					m.Errorf("the list was touched: %t", touched)
				}
			})
		})
	}
}

func TestUnlockWaitsForTheUIDListUnlessItIsDamaged(t *testing.T) {
	for failure, want := range map[error]error{objstore.Unavailable: objstore.Unavailable, objstore.Corrupt: nil} {
		run(t, func(m *mount) {
			owner := m.host.Start(caller.Agent)
			m.create(owner, top, maildir.UIDListFile)
			m.create(owner, top, maildir.UIDListLock)
			m.store.FailWith(func(_ string, change any) error {
				if _, touches := change.(objstore.SetAttr); touches {
					return failure
				}
				return nil
			})
			m.want("rm", m.Remove(m.Context(), m.host.Start(caller.NotDovecot).PID, objstore.Remove{Parent: top, Name: maildir.UIDListLock}), want)
		})
	}
}
