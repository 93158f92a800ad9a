package migration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/mailserver/postfix"
)

// startNamed starts an idle child with a program's name in a directory. The channel is closed when it ends.
func startNamed(t *testing.T, name, dir string) <-chan struct{} {
	t.Helper()
	sleep, err := exec.LookPath("sleep")
	must(t, err)
	path := filepath.Join(t.TempDir(), name)
	must(t, os.Symlink(sleep, path))
	cmd, ended := exec.CommandContext(t.Context(), path, "600"), make(chan struct{})
	cmd.Dir = dir
	must(t, cmd.Start())
	go func() {
		_ = cmd.Wait() // a signal ends it
		close(ended)
	}()
	t.Cleanup(func() { <-ended })
	return ended
}

// startConfigProcess acts as the reload of a Dovecot whose master is the test.
func startConfigProcess(t *testing.T) { startNamed(t, "config", "/") }

// editLater changes a file after the start of all processes, whose times are in steps of 10 ms.
func editLater(t *testing.T, file string) {
	t.Helper()
	time.Sleep(30 * time.Millisecond)
	must(t, os.Chtimes(file, time.Time{}, time.Unix(1, 0)))
}

func TestUnloadedSettingsRefuseASwitch(t *testing.T) {
	for _, o := range []Options{newSite(t), newFullStore(t)} {
		o = withDovecot(t, o, o.Dst, "", "")
		editLater(t, o.Dovecots[0].Settings.File)
		wantRefusal(t, o, "first undo any change")
		if isLink(o.Src+"/"+alice) || isLink(o.Dst+"/"+alice) {
			t.Error("the account has moved")
		}
	}
}

func TestUnloadedSettingsKeepTheStore(t *testing.T) {
	o := newFullStore(t)
	o = withDovecot(t, o, o.Src, "", "")
	wantUnmount(t, o, Retirable, "")
	editLater(t, o.Dovecots[0].Settings.File)
	wantUnmount(t, o, AfterRepointing, "doveadm reload")
}

func TestRunningDovecotIsAskedForInboxes(t *testing.T) {
	o := newSite(t)
	wantMoved(t, o, 1)
	o = withDovecot(t, o, o.Dst, "", "")
	fake(t, "doveadm", `case "$*" in *path*) echo '[{"path": "`+o.Src+"/"+alice+`/Maildir"}]';; *alice*) echo userdb: alice@example.org;; *) exit 67;; esac`)
	if r := run(t, o); r.Retire != AfterRepointing || !strings.Contains(fmt.Sprint(r.OldPaths), "opens the inbox of alice@example.org") {
		t.Errorf("%+v", r)
	}
}

func TestSessionsEndOnceAfterRepointing(t *testing.T) {
	o := newSite(t)
	for _, step := range []struct {
		homes string
		ends  bool
	}{{o.Src, false}, {o.Dst, true}, {o.Dst, false}, {o.Src, false}, {o.Dst, true}} {
		ended := startNamed(t, "imap", "/")
		r := run(t, withDovecot(t, o, step.homes, "", ""))
		if noted := strings.Contains(fmt.Sprint(r.Notices), "may have used the old paths"); noted != step.ends {
			t.Fatalf("%+v: %+v", step, r)
		}
		if step.ends {
			<-ended
		}
	}
}

func TestPostfixNeedsAReload(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/main.cf", nil, 0o600))
	running := runningServers{postfix: postfix.Settings{"config_directory": dir, "queue_directory": dir}}
	want := func(count int) {
		t.Helper()
		if lines, err := running.unloaded(t.Context()); err != nil || len(lines) != count {
			t.Errorf("got %q, %v; want %d lines", lines, err, count)
		}
	}
	startNamed(t, "virtual", dir)
	want(0)
	editLater(t, dir+"/main.cf")
	want(1)
	running.postfix["queue_directory"] = t.TempDir()
	want(0)
}
