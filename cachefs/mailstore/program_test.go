package mailstore_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/cachefs/mailstore"
	"pillarbox/test/harness"
)

func TestExamples(t *testing.T) {
	source, err := os.ReadFile("example_test.go")
	ok(t, err)
	admin, _ := oneMachineCluster(t)
	cmd := exec.Command(os.Args[0], "-test.run", "^Example", "-test.v")
	cmd.Env = append(os.Environ(), confEnv+"="+join(t, admin, "app"))
	out := run(t, cmd)
	if got, want := strings.Count(out, "--- PASS: Example"), strings.Count(string(source), "\nfunc Example"); got != want {
		t.Errorf("%d of %d examples passed:\n%s", got, want, out)
	}
}

// buildManualProgram builds the program of docs/reference/library.md in its own module, offline.
func buildManualProgram(t *testing.T, dir string) string {
	t.Helper()
	root, err := harness.Root()
	ok(t, err)
	manual, err := os.ReadFile(root + "/docs/reference/library.md")
	ok(t, err)
	_, source, _ := strings.Cut(string(manual), "```go\n")
	source, _, _ = strings.Cut(source, "```")
	ok(t, os.WriteFile(dir+"/main.go", []byte(source), 0o644))
	sums, err := os.ReadFile(root + "/go.sum")
	ok(t, err)
	ok(t, os.WriteFile(dir+"/go.sum", sums, 0o644))
	for _, args := range [][]string{
		{"mod", "init", "example.org/deliver"},
		{"mod", "edit", "-require", "pillarbox@v0.0.0", "-replace", "pillarbox=" + root},
		{"build", "-mod=mod", "-buildvcs=false", "-ldflags=-s -w", "-o", "deliver"},
	} {
		cmd := exec.Command("go", args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOPROXY=off", "GOSUMDB=off", "GOWORK=off")
		run(t, cmd)
	}
	return dir + "/deliver"
}

// TestSeparateModule runs the manual's program as an unprivileged user.
func TestSeparateModule(t *testing.T) {
	const nobody = 65534
	admin, _ := oneMachineCluster(t)
	s := open(t, admin, nil)
	ok(t, s.MkdirAll(t.Context(), "example.org/alice", &mailstore.MkdirOptions{Owner: &vmail}))

	dir := t.TempDir()
	ok(t, os.Chmod(filepath.Dir(dir), 0o755))
	program := buildManualProgram(t, dir)
	ok(t, os.Rename(join(t, admin, "app", "--dir", "/example.org"), dir+"/conf"))
	ok(t, os.WriteFile(dir+"/message", []byte(noise(100_000)), 0o600))
	run(t, exec.Command("chown", "-R", fmt.Sprint(nobody), dir))
	deliver := func(conf, maildir string) (stdout, stderr string, code int) {
		var out, errs strings.Builder
		cmd := exec.Command(program, conf, maildir)
		cmd.Dir, cmd.Env = dir, []string{}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader("message\nmessage\n"), &out, &errs
		if err := cmd.Run(); cmd.ProcessState == nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out.String()), errs.String(), cmd.ProcessState.ExitCode()
	}

	delivered, stderr, code := deliver("conf", "example.org/alice/Maildir")
	if code != 0 || stderr != "" {
		t.Fatalf("exit code %d, standard error %q", code, stderr)
	}
	equal(t, len(strings.Fields(delivered)), 2)
	for name := range strings.FieldsSeq(delivered) {
		holds(t, s.FS(t.Context()), name, noise(100_000))
	}
	_, _, code = deliver("conf", "example.org/nobody/Maildir")
	equal(t, code, 67)
	_, _, code = deliver("missing", "example.org/alice/Maildir")
	equal(t, code, 75)
}

// numberedMessage alternates between the three ways in which bodies are stored.
func numberedMessage(n int) string { return noise([]int{100, 10_000, 100_000}[n%3] + n) }

// deliverForever prints the name of each message that it has delivered.
func deliverForever(maildir string) error {
	ctx, store := connect()
	for n := 0; ; n++ {
		name, err := store.Deliver(ctx, maildir, strings.NewReader(numberedMessage(n)), nil)
		if err != nil {
			return err
		}
		fmt.Println(name)
	}
}

// TestKill9 kills a delivering program together with all OSDs. A second client meets
// the outage in the middle of a delivery.
func TestKill9(t *testing.T) {
	c := harness.StartCluster(t)
	conf := join(t, c.Conf, "app")
	setup := open(t, conf, nil)
	ok(t, setup.MkdirAll(t.Context(), "example.org/alice", nil))
	ok(t, setup.MkdirAll(t.Context(), "example.org/bob", nil))
	ok(t, setup.Close())
	s := open(t, conf, nil)

	r, w, err := os.Pipe()
	ok(t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stdout = append(os.Environ(), confEnv+"="+conf, maildirEnv+"=example.org/alice/Maildir"), w
	program := harness.Daemon(t, cmd)
	ok(t, w.Close())

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var delivered []string
	crash := then(func() {
		for lines := bufio.NewScanner(r); lines.Scan(); {
			if delivered = append(delivered, lines.Text()); len(delivered) == harness.Scale(30, 300) {
				program.Signal(syscall.SIGKILL)
				for _, osd := range c.OSDs {
					osd.Kill()
				}
			}
		}
		time.AfterFunc(time.Second, cancel)
	})
	_, err = s.Deliver(ctx, "example.org/bob/Maildir", io.MultiReader(strings.NewReader("Subject: late\n"), crash), nil)
	fails(t, err, mailstore.ErrTemporary)
	ok(t, r.Close())
	if len(delivered) < harness.Scale(30, 300) {
		t.Fatalf("the program stopped after %d messages:\n%s", len(delivered), program.Log())
	}
	_, err = mailstore.Connect(t.Context(), conf, &mailstore.Options{Timeout: 300 * time.Millisecond})
	fails(t, err, mailstore.ErrTemporary)

	for _, osd := range c.OSDs {
		args := osd.Cmd.Args[:slices.Index(osd.Cmd.Args, "--token")]
		harness.Daemon(t, exec.Command(args[0], args[1:]...))
	}
	// The same Store works again, and the failed attempt has left nothing.
	var retried string
	harness.Eventually(t, "a delivery after the outage", func() bool {
		if retried, err = s.Deliver(t.Context(), "example.org/bob/Maildir", strings.NewReader("Subject: late\n"), nil); err != nil {
			fails(t, err, mailstore.ErrTemporary)
		}
		return err == nil
	})
	fsys := s.FS(t.Context())
	equal(t, names(t, fsys, "example.org/bob/Maildir/new"), filepath.Base(retried))

	for n, name := range delivered {
		holds(t, fsys, name, numberedMessage(n))
	}
	stored, err := fs.Glob(fsys, "example.org/alice/Maildir/*/*")
	ok(t, err)
	for _, name := range stored {
		if !slices.Contains(delivered, name) { // committed, but killed before it was printed
			holds(t, fsys, name, numberedMessage(len(delivered)))
		}
	}
	ok(t, s.Close())
}
