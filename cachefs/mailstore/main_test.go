package mailstore_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io/fs"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pillarbox/cachefs/mailstore"
	"pillarbox/test/harness"
)

const (
	// confEnv passes credentials to a child process, which runs the examples.
	confEnv = "PILLARBOX_TEST_LIBRARY_CONF"
	// maildirEnv makes the child deliver to a Maildir until it is killed instead.
	maildirEnv = "PILLARBOX_TEST_LIBRARY_MAILDIR"
)

var (
	confDir = os.Getenv(confEnv)
	vmail   = mailstore.Owner{UID: 5000, GID: 5001}
)

func TestMain(m *testing.M) {
	flag.Parse()
	if maildir := os.Getenv(maildirEnv); maildir != "" {
		log.Fatal(deliverForever(maildir))
	}
	if confDir == "" {
		// An example cannot start a cluster, so TestExamples runs them all.
		err := flag.Set("test.skip", strings.TrimPrefix(flag.Lookup("test.skip").Value.String()+"|^Example", "|"))
		if flag.Lookup("test.list").Value.String() == "." {
			err = errors.Join(err, flag.Set("test.list", "^(Test|Fuzz|Benchmark)"))
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	os.Exit(harness.Main(m))
}

// connect opens a Store for an example.
func connect() (context.Context, *mailstore.Store) {
	ctx := context.Background()
	store, err := mailstore.Connect(ctx, confDir, nil)
	if err != nil {
		log.Fatal(err)
	}
	return ctx, store
}

func closeStore(store *mailstore.Store) {
	if err := store.Close(); err != nil {
		log.Fatal(err)
	}
}

// open returns a Store that is closed when the test ends.
func open(t *testing.T, conf string, opt *mailstore.Options) *mailstore.Store {
	t.Helper()
	s, err := mailstore.Connect(t.Context(), conf, opt)
	ok(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil && !errors.Is(err, fs.ErrClosed) {
			t.Error(err)
		}
	})
	return s
}

// join creates a client's credentials. args are options of "token create".
func join(t *testing.T, admin, name string, args ...string) string {
	t.Helper()
	conf := filepath.Join(t.TempDir(), "conf")
	token := harness.Run(t, append([]string{"token", "create", "client", "client." + name, "--conf", admin}, args...)...)
	cmd := exec.Command(harness.Binary(t), "join", "--conf", conf)
	cmd.Stdin = strings.NewReader(token)
	run(t, cmd)
	return conf
}

// oneMachineCluster converts a single-node store, and returns the admin's credentials
// and the OSD.
func oneMachineCluster(t *testing.T) (string, *harness.Process) {
	t.Helper()
	node, dir := harness.Start(t, harness.Options{}), t.TempDir()
	node.Term()
	harness.Run(t, "init", "--from", node.Data, "--osd-addr", harness.FreePort(t), "--data", dir+"/mon",
		"--addr", harness.FreePort(t), "--peer-addr", harness.FreePort(t), "--conf", dir+"/admin")
	harness.Daemon(t, exec.Command(harness.Binary(t), "mon", "--data", dir+"/mon"))
	osd := harness.Daemon(t, exec.Command(harness.Binary(t), "osd", "--data", node.Data))
	osd.Await("the cluster serves", func() bool {
		s, err := mailstore.Connect(t.Context(), dir+"/admin", nil)
		return err == nil && s.Close() == nil
	})
	return dir + "/admin", osd
}

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fails checks that err is a PathError that matches all of want, and that it is
// temporary only if want says so.
func fails(t *testing.T, err error, want ...error) {
	t.Helper()
	if _, isPath := err.(*fs.PathError); !isPath {
		t.Errorf("got %T (%v), want a *fs.PathError matching %v", err, err, want)
	}
	for _, w := range want {
		if !errors.Is(err, w) {
			t.Errorf("got %v, want %v", err, w)
		}
	}
	if errors.Is(err, mailstore.ErrTemporary) && !errors.Is(errors.Join(want...), mailstore.ErrTemporary) {
		t.Errorf("%v is temporary", err)
	}
}

func errOf[T any](_ T, err error) error { return err }

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func put(t *testing.T, s *mailstore.Store, name, text string) {
	t.Helper()
	ok(t, s.Put(t.Context(), name, strings.NewReader(text), nil))
}

func holds(t *testing.T, fsys fs.FS, name, want string) {
	t.Helper()
	got, err := fs.ReadFile(fsys, name)
	ok(t, err)
	if !bytes.Equal(got, []byte(want)) {
		t.Errorf("%s has %d bytes (%.40q), want %d (%.40q)", name, len(got), got, len(want), want)
	}
}

// names lists a directory, separated by spaces.
func names(t *testing.T, fsys fs.FS, dir string) string {
	t.Helper()
	entries, err := fs.ReadDir(fsys, dir)
	ok(t, err)
	var list []string
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return strings.Join(list, " ")
}

// owned checks a file's mode and owner through a mount.
func owned(t *testing.T, path string, mode fs.FileMode, owner mailstore.Owner) {
	t.Helper()
	info, err := os.Stat(path)
	ok(t, err)
	st := info.Sys().(*syscall.Stat_t)
	if info.Mode() != mode || st.Uid != owner.UID || st.Gid != owner.GID {
		t.Errorf("%s is %v %d:%d, want %v %v", path, info.Mode(), st.Uid, st.Gid, mode, owner)
	}
}

// noise returns n incompressible bytes that depend only on n.
func noise(n int) string {
	p := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(n >> 16)}).Read(p) // never fails
	return string(p)
}
