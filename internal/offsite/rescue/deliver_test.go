package rescue

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/objstore"
)

func TestKeywordsAndUIDs(t *testing.T) {
	const uids = "3 V1 N8\n7 :late\n"
	live := newStore(t, "a")
	live.put("/alice/cur/old", "/alice/.Full/cur/old")
	lost := live.fork()
	for _, folder := range []string{"/alice", "/alice/.New", "/alice/.Full"} {
		lost.appendTo(folder+"/dovecot-keywords", "0 Tax\n1 Junk\n")
	}
	lost.put("/alice/cur/late:2,STa", "/alice/cur/unnamed:2,bz", "/alice/.New/cur/1:2,b", "/alice/.Full/cur/2:2,Fab")
	live.appendTo("/alice/dovecot-keywords", "0 Junk\n")
	for i := range 25 {
		live.appendTo("/alice/.Full/dovecot-keywords", fmt.Sprintf("%d k%[1]d\n", i))
	}
	live.appendTo("/alice/dovecot-uidlist", uids)
	live.appendTo("/alice/maildirsize", "100S\n")
	// A crashed mount has left its lock.
	live.apply(objstore.Create{Parent: live.dirAt("/alice"), Name: maildir.UIDListLock, Mode: objstore.ModeRegular, Rdev: maildir.LockMark(maildir.UIDListLock)})
	report, err := live.try(Options{DryRun: true}, lost)
	live.must(err)
	live.wantText("/alice/dovecot-keywords", "0 Junk\n")
	live.want("lost keywords", report.LostKeywords, "/alice/cur/unnamed:2,a", "/alice/.Full/cur/2:2,Fz")

	report = live.rescue(lost)
	live.want("delivered", report.Delivered, "/alice/cur/late:2,STb", "/alice/cur/unnamed:2,a", "/alice/.New/cur/1:2,b", "/alice/.Full/cur/2:2,Fz")
	live.want("saved", report.Saved)
	live.wantText("/alice/dovecot-keywords", "0 Junk\n1 Tax\n")
	live.wantText("/alice/.New/dovecot-keywords", "1 Junk\n")
	live.wantText("/alice/dovecot-uidlist", uids+"8 :late\n9 :unnamed\n")
	live.wantText("/alice/maildirsize", "100S\n"+strings.Repeat("0 0\n", 1279))
}

func TestDamagedServerFilesStopNoMail(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	lost.appendTo("/alice/dovecot-keywords", "0 Tax\n")
	lost.put("/alice/cur/late:2,Sa")
	for _, name := range []string{maildir.UIDListFile, maildir.KeywordsFile} {
		live.loseBody(live.appendTo("/alice/"+name, strings.Repeat("text", 50_000)))
	}
	live.restart()
	live.want("lost keywords", live.rescue(lost).LostKeywords, "/alice/cur/late:2,S")
}

func TestHeldLockIsRespected(t *testing.T) {
	const lock = "/alice/" + maildir.UIDListLock
	live := newStore(t, "a")
	live.put(lock)
	ctx, cancel := context.WithTimeout(t.Context(), 150*time.Millisecond)
	defer cancel()
	if err := (direct.Target{FS: live.FS}).WithLock(ctx, lock, func() error { return nil }); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout", err)
	}
	live.wantFiles(lock)
}

func TestKilledCommandsLockIsRemoved(t *testing.T) {
	const lock = "/alice/" + maildir.UIDListLock
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	d := direct.Target{FS: live.FS}
	ctx, cancel := context.WithTimeout(t.Context(), maildir.StaleLockAge/2)
	defer cancel()
	died := make(chan struct{})
	go func() {
		defer close(died)
		t.Error(d.WithLock(ctx, lock, func() error { runtime.Goexit(); return nil }))
	}()
	<-died
	live.wantFiles("/alice/cur/old", lock)
	live.must(d.WithLock(ctx, lock, func() error { return nil }))
	live.wantFiles("/alice/cur/old")
}

func TestNewFolderKeepsRightsAndSubscription(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	live.appendTo("/alice/subscriptions", "V\t2\n\nSent\n")
	lost := live.fork()
	lost.put("/alice/.Work.Staff/cur/1", "/alice/.Hidden/cur/2")
	lost.appendTo("/alice/.Work.Staff/dovecot-acl", "anyone\n")
	lost.appendTo("/alice/subscriptions", "Work\tStaff\n")
	live.want("saved", live.rescue(lost).Saved)
	live.wantText("/alice/.Work.Staff/dovecot-acl", "anyone\n")
	live.wantText("/alice/subscriptions", "V\t2\n\nSent\nWork\tStaff\n")
}

func TestFolderWithOtherRightsIsRefused(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	lost.put("/alice/.Staff/cur/1")
	lost.appendTo("/alice/.Staff/dovecot-acl", "anyone\n")
	live.put("/alice/cur/new", "/alice/.Staff/cur/2")
	if report, _ := live.try(Options{}, lost); len(report.Delivered) > 0 || !strings.Contains(fmt.Sprint(report.Failed), "other rights") {
		t.Errorf("got %+v", report)
	}
	live.appendTo("/alice/.Staff/dovecot-acl", "anyone\n")
	live.want("delivered", live.rescue(lost).Delivered, "/alice/.Staff/cur/1")
}

func TestLinkedRightsAreCompared(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	link := func(s *testStore) {
		s.apply(objstore.Create{Parent: s.dirAt("/alice/.Staff"), Name: "dovecot-acl", Mode: objstore.ModeSymlink | 0o777, Target: "../staff-acl"})
	}
	lost.put("/alice/.Staff/cur/1")
	link(lost)
	live.put("/alice/cur/new", "/alice/.Staff/cur/2")
	if report, _ := live.try(Options{}, lost); len(report.Delivered) > 0 || !strings.Contains(fmt.Sprint(report.Failed), "other rights") {
		t.Errorf("got %+v", report)
	}
	link(live)
	live.want("delivered", live.rescue(lost).Delivered, "/alice/.Staff/cur/1")
}

func TestRenamedFolderIsFound(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old", "/alice/.Work/cur/1", "/alice/.Junk/cur/2")
	lost := live.fork()
	lost.put("/alice/.Work/cur/3", "/alice/.Junk/cur/4")
	top := live.dirAt("/alice")
	for old, now := range map[string]string{".Work": ".Archive", ".Junk": ".Trash.Junk"} {
		live.apply(objstore.Rename{OldParent: top, OldName: old, NewParent: top, NewName: now})
	}
	live.want("delivered", live.rescue(lost).Delivered, "/alice/.Archive/cur/3", "/alice/.Junk/cur/4")
}

func TestConvertedAccountIsRefused(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/sieve")
	lost := live.fork()
	lost.put("/alice/Maildir/cur/late")
	live.put("/alice/mdbox/mailboxes/INBOX/dbox-Mails/dovecot.index.log")
	if report, _ := live.try(Options{}, lost); len(report.Delivered) > 0 || !strings.Contains(fmt.Sprint(report.Failed), "has dbox mail now") {
		t.Errorf("got %+v", report)
	}
}

// Without its ACL, a new folder could have more readers than before.
func TestDamagedFolderIsDeliveredOnlyWithItsRights(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	lost.put("/alice/.Open/cur/1", "/alice/.Staff/cur/2")
	lost.loseRecord(lost.appendTo("/alice/.Open/dovecot.index.log", "text"))
	lost.loseRecord(lost.appendTo("/alice/.Staff/dovecot-acl", "anyone\n"))
	report, err := live.try(Options{}, lost)
	live.must(err)
	live.want("delivered", report.Delivered, "/alice/.Open/cur/1")
	live.want("saved", report.Saved, "/alice/rescued-1/.Staff/cur/2")
}

func TestFolderWithOtherRightsStopsNoOther(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	lost.put("/alice/.Staff/cur/1", "/alice/.Staff/dovecot-acl", "/alice/cur/late")
	live.put("/alice/.Staff/cur/2") // the folder gets the same inode number
	report, err := live.try(Options{}, lost)
	if live.must(err); len(report.Failed) != 1 || !strings.Contains(report.Failed[0], "other rights") {
		t.Errorf("failed: %q", report.Failed)
	}
	live.want("delivered", report.Delivered, "/alice/cur/late")
}

func TestTwoMessagesWithOneNameAreKept(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	lost.appendTo("/alice/cur/1:2,S", "first")
	lost.appendTo("/alice/new/1", "second")
	report := live.rescue(lost)
	live.want("kept", append(report.Delivered, report.Saved...), "/alice/cur/1:2,S", "/alice/rescued-1/new/1")
}

func TestMessageOfAnotherUserStopsNoMail(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	live.apply(objstore.SetAttr{Ino: live.dirAt("/alice/cur"), Set: objstore.SetUid, Uid: 5000})
	lost := live.fork()
	lost.apply(objstore.SetAttr{Ino: lost.appendTo("/alice/cur/1", "text"), Set: objstore.SetUid | objstore.SetMode, Uid: 1234, Mode: 0o644})
	lost.put("/alice/cur/2")
	live.want("delivered", live.rescue(lost).Delivered, "/alice/cur/1", "/alice/cur/2")
}

func TestMailOutsideAccountsIsDelivered(t *testing.T) {
	live := newStore(t, "a")
	live.put("/alice/cur/old")
	lost := live.fork()
	lost.put("/.public/.News/cur/1")
	live.want("delivered", live.rescue(lost).Delivered, "/.public/.News/cur/1")
}
