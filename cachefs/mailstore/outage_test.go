package mailstore_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"testing"
	"time"

	"pillarbox/cachefs/mailstore"
	"pillarbox/test/harness"
)

// openDelegated returns a Store that can rename a/b/old to a/b/new without the OSD.
func openDelegated(t *testing.T, conf string) *mailstore.Store {
	t.Helper()
	ctx, s := t.Context(), open(t, conf, nil)
	ok(t, s.MkdirAll(ctx, "a/b", nil))
	put(t, s, "a/b/old", "text")
	harness.Eventually(t, "the client executes renames locally", func() bool {
		before := s.ExecutedLocally()
		ok(t, s.Rename(ctx, "a/b/old", "a/b/new"))
		ok(t, s.Rename(ctx, "a/b/new", "a/b/old"))
		ok(t, s.Sync(ctx))
		// Sync can end the delegation, if its batch repeats one whose response is late.
		delegated, err := s.HasDelegation(ctx, "a/b")
		ok(t, err)
		return delegated && s.ExecutedLocally() == before+2
	})
	return s
}

// TestSyncInOutage checks that Sync fails while the cluster lacks a change, and that
// the change survives an outage that is shorter than the lease.
func TestSyncInOutage(t *testing.T) {
	ctx := t.Context()
	admin, osd := oneMachineCluster(t)
	s := openDelegated(t, admin)
	osd.Freeze()
	defer osd.Thaw()
	ok(t, s.Rename(ctx, "a/b/old", "a/b/new"))
	for range 2 { // the first failure must not make Sync forget the change
		short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		if err := s.Sync(short); !errors.Is(err, mailstore.ErrTemporary) || errors.Is(err, mailstore.ErrLost) {
			t.Errorf("Sync without an OSD: %v; want a temporary error and no loss", err)
		}
		cancel()
	}
	osd.Thaw()
	ok(t, s.Sync(ctx))
	equal(t, names(t, open(t, admin, nil).FS(ctx), "a/b"), "new")
}

// fencedConfEnv makes TestSyncAfterLostLease act as the client, with these credentials.
const fencedConfEnv = "PILLARBOX_TEST_FENCED_CONF"

// TestSyncAfterLostLease checks that Sync reports a change that never reached the OSD.
// The client is a second process, which stays frozen until its lease has expired.
func TestSyncAfterLostLease(t *testing.T) {
	harness.Long(t)
	if conf := os.Getenv(fencedConfEnv); conf != "" {
		loseRename(t, conf)
		return
	}
	ctx := t.Context()
	admin, osd := oneMachineCluster(t)
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), fencedConfEnv+"="+admin)
	resume, err := cmd.StdinPipe()
	ok(t, err)
	paused, pauses, err := os.Pipe()
	ok(t, err)
	defer func() { ok(t, paused.Close()) }()
	cmd.ExtraFiles = []*os.File{pauses}
	client := harness.Daemon(t, cmd)
	ok(t, pauses.Close())
	duringPause := func(step func()) {
		ok(t, errOf(io.ReadFull(paused, make([]byte, 1))))
		step()
		ok(t, errOf(fmt.Fprintln(resume)))
	}

	duringPause(osd.Freeze)
	var observer *mailstore.Store
	duringPause(func() {
		client.Freeze()
		osd.Kill()
		harness.Daemon(t, exec.Command(osd.Cmd.Path, osd.Cmd.Args[1:]...))
		observer = open(t, admin, nil)
		put(t, observer, "a/b/other", "text") // waits until the lease has expired
		client.Thaw()
	})
	duringPause(func() { equal(t, names(t, observer.FS(ctx), "a/b"), "old other") })
	ok(t, client.Wait())
	equal(t, names(t, observer.FS(ctx), "a/b"), "new other")
}

// loseRename is the client of TestSyncAfterLostLease.
func loseRename(t *testing.T, conf string) {
	pauses, resume := os.NewFile(3, "pauses"), bufio.NewReader(os.Stdin)
	pause := func() {
		ok(t, errOf(fmt.Fprintln(pauses)))
		ok(t, errOf(resume.ReadByte()))
	}
	ctx, s := t.Context(), openDelegated(t, conf)
	pause()
	ok(t, s.Rename(ctx, "a/b/old", "a/b/new"))
	pause()
	var err error
	harness.Eventually(t, "the outcome of the rename", func() bool { // any other error asks for a retry
		err = s.Sync(ctx)
		return err == nil || errors.Is(err, mailstore.ErrLost)
	})
	if !errors.Is(err, mailstore.ErrLost) || !errors.Is(err, mailstore.ErrTemporary) {
		t.Errorf("Sync after the lease expired: %v; want a temporary ErrLost", err)
	}
	ok(t, s.Sync(ctx)) // a loss is reported once
	fails(t, errOf(s.Stat(ctx, "a/b/new")), fs.ErrNotExist)
	pause()
	ok(t, s.Rename(ctx, "a/b/old", "a/b/new"))
	ok(t, s.Sync(ctx))
}
