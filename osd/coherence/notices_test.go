package coherence

import (
	"slices"
	"testing"

	"pillarbox/objstore"
)

// observer connects a client that has released the test volume.
func (l *leader) observer(session uint64) *testClient {
	c := l.reader(session)
	check(l.t, c.release())
	return c
}

// listen waits for the stream's next messages, as its sender does.
func (c *testClient) listen(got *[]Message) request {
	return start(c.l.t, func() (err error) {
		*got, err = c.Next(c.l.t.Context())
		return err
	})
}

func fileEvent(kind objstore.EventKind, name string) objstore.Event {
	return objstore.Event{Kind: kind, Ino: objstore.MakeIno(testVol, 9), Type: objstore.ModeRegular, Dir: testIno, Name: name}
}

func (l *leader) notify(events ...objstore.Event) { l.group.Notify(1, testVol, events) }

func TestNoticesWaitForACause(t *testing.T) {
	events := []objstore.Event{
		fileEvent(objstore.Created, "dovecot-uidlist.lock"), fileEvent(objstore.Created, "mail"), fileEvent(objstore.Removed, "dovecot-uidlist.lock"),
	}
	for name, cause := range map[string]func(*leader, *testClient){
		"tick":            func(l *leader, _ *testClient) { l.sessions.Expire(1) },
		"another message": func(_ *leader, c *testClient) { c.Heard(1) },
		"failover":        func(l *leader, _ *testClient) { l.failover() },
		"use":             func(l *leader, c *testClient) { check(l.t, c.read()) },
		"removed lock":    func(l *leader, _ *testClient) { l.notify(events[2]) },
		"renamed lock":    func(l *leader, _ *testClient) { l.notify(fileEvent(objstore.Moved, "dovecot.index.log.newlock")) },
		"watch": func(l *leader, c *testClient) {
			check(l.t, l.group.BeginPeek(c.ctx(), testVol))
			l.notify(events[1])
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, l *leader) {
				var got []Message
				c := l.observer(2)
				sender := c.listen(&got)
				for _, e := range events {
					l.notify(e)
				}
				sender.waits("nothing is urgent")
				cause(l, c)
				sender.returns(nil)
				if p := got[0].Push; p == nil || !p.Notice || len(p.Events) < len(events) || !slices.Equal(p.Events[:len(events)], events) {
					t.Errorf("the first message has %+v, want one notice with %v", p, events)
				}
			})
		})
	}
}

func TestNoticeNeedsNoAcknowledgement(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		current, older := l.observer(2), l.observer(3)
		l.notify(fileEvent(objstore.Created, "mail"))
		older.Ack(objstore.Ack{Seq: older.push().Seq})
		l.tick(2 * LeaseTicks)
		check(t, current.read())
		check(t, older.read())
	})
}

func TestMergedNoticesAreSeparateAndBounded(t *testing.T) {
	run(t, func(t *testing.T, l *leader) {
		a, b := l.observer(2), l.observer(3)
		both, forA, forB := fileEvent(objstore.Created, "both"), fileEvent(objstore.Created, "a"), fileEvent(objstore.Created, "b")
		l.notify(append(make([]objstore.Event, 0, 2), both)...)
		l.group.Notify(b.session, testVol, []objstore.Event{forA})
		l.group.Notify(a.session, testVol, []objstore.Event{forB})
		if got := a.push().Events; !slices.Equal(got, []objstore.Event{both, forA}) {
			t.Errorf("received %v", got)
		}
		for range maxMergedEvents + 1 {
			l.notify(both)
		}
		a.notice(testVol+1, []objstore.Event{both}, false)
		if n := len(a.received()); n != 3 {
			t.Errorf("received %d notices, want two for one volume and one for the other", n)
		}
	})
}
