package dashboard

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Suite(m.Run, "chromium")) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dashboard is a running `pillarbox dashboard`.
type dashboard struct {
	*harness.Process
	url, state, token string

	t    *testing.T
	args []string
}

func startDashboard(t *testing.T, args ...string) *dashboard {
	t.Helper()
	addr, state := harness.FreePort(t), filepath.Join(t.TempDir(), "state")
	d := &dashboard{t: t, url: "http://" + addr, state: state}
	d.args = append([]string{"dashboard", "--addr", addr, "--state-dir", state, "--interval", "1s"}, args...)
	d.start()
	token, err := os.ReadFile(filepath.Join(state, "token"))
	check(t, err)
	d.token = strings.TrimSpace(string(token))
	return d
}

func (d *dashboard) start() {
	d.t.Helper()
	d.Process = harness.Daemon(d.t, exec.Command(harness.Binary(d.t), d.args...))
	d.Await("the dashboard serves", func() bool { return strings.Contains(d.Log(), "serving the dashboard") })
}

// refuses runs a dashboard that must not start.
func refuses(t *testing.T, code int, text string, args ...string) {
	t.Helper()
	p := harness.Daemon(t, exec.Command(harness.Binary(t), append([]string{"dashboard", "--state-dir", t.TempDir(), "--addr", harness.FreePort(t)}, args...)...))
	if exit, _ := errors.AsType[*exec.ExitError](p.Wait()); exit == nil || exit.ExitCode() != code || !strings.Contains(p.Log(), text) {
		t.Errorf("%q: %v, want exit code %d and %q:\n%s", args, exit, code, text, p.Log())
	}
}

// deliver writes a message into a Maildir folder, which it creates, and returns its path.
func deliver(t *testing.T, folder string, n int, from, subject string, size int) string {
	t.Helper()
	for _, part := range []string{"tmp", "new", "cur"} {
		check(t, os.MkdirAll(filepath.Join(folder, part), 0o700))
	}
	path := filepath.Join(folder, "cur", fmt.Sprintf("%d.M1P1.mx1:2,S", 1772366400+n))
	f, err := os.Create(path)
	check(t, err)
	_, err = fmt.Fprintf(f, "From: %s\nSubject: %s\n\n%s\n", from, subject, strings.Repeat("x", size))
	check(t, errors.Join(err, f.Sync(), f.Close()))
	return path
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// backUp runs a backup with the flags that select the store.
func backUp(t *testing.T, mount string, store ...string) backups {
	t.Helper()
	b := backups{t, filepath.Join(t.TempDir(), "keys"), t.TempDir(), store}
	harness.Run(t, "key", "create", "--key-file", b.keys)
	harness.CheckKeyCopy(t, b.keys, mount)
	b.again()
	return b
}

type backups struct {
	t         *testing.T
	keys, dir string
	store     []string
}

func (b backups) again() {
	b.t.Helper()
	harness.Run(b.t, append([]string{"backup", "--key-file", b.keys, "--to", b.dir}, b.store...)...)
}
