package mailstore_test

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/cachefs/mailstore"
	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

// libraryGoroutines returns the stacks of goroutines that neither run a test nor
// belong to the harness.
func libraryGoroutines() (stacks []string) {
	buf := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(buf[:runtime.Stack(buf, true)]), "\n\n") {
		if !strings.Contains(stack, "\ntesting.") && !strings.Contains(stack, "pillarbox/test/harness") && !strings.Contains(stack, "\nos/") {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

func TestClose(t *testing.T) {
	ctx := t.Context()
	admin, _ := oneMachineCluster(t)
	s := open(t, admin, nil)
	ok(t, s.MkdirAll(ctx, "a/b", nil))
	put(t, s, "a/b/old", noise(100_000))
	f, err := s.Open(ctx, "a/b/old")
	ok(t, err)
	ok(t, s.Rename(ctx, "a/b/old", "a/b/new"))

	closing := io.MultiReader(strings.NewReader(noise(5<<20)), then(func() { ok(t, s.Close()) }))
	for _, err := range []error{
		s.Put(ctx, "a/b/unfinished", closing, nil),
		errOf(s.Deliver(ctx, "a/b", strings.NewReader("x"), nil)),
		errOf(s.Get(ctx, "a/b/new")), errOf(s.Stat(ctx, ".")), errOf(s.List(ctx, ".")), errOf(s.ListXattr(ctx, ".")),
		s.MkdirAll(ctx, "c", nil), s.Rename(ctx, "a", "c"), s.Remove(ctx, "a"), s.SetXattr(ctx, "a", "user.a", nil),
		errOf(f.Read(make([]byte, 1))), errOf(f.Stat()), errOf(s.FS(ctx).Open(".")),
	} {
		fails(t, err, fs.ErrClosed, mailstore.ErrTemporary)
	}
	equal(t, errors.Is(s.Sync(ctx), fs.ErrClosed), true)
	equal(t, errors.Is(s.Close(), fs.ErrClosed), true)
	ok(t, f.Close())

	for expired := range harness.Poll() {
		left := libraryGoroutines()
		if len(left) == 0 {
			break
		}
		if expired {
			t.Fatalf("goroutines left after Close:\n%s", strings.Join(left, "\n\n"))
		}
	}
	equal(t, names(t, open(t, admin, nil).FS(ctx), "a/b"), "new")
}

// TestOutageInLastStep freezes the OSD while a message gets its name, for longer than
// the client's timeout.
func TestOutageInLastStep(t *testing.T) {
	const timeout = 2 * time.Second
	ctx := t.Context()
	admin, osd := oneMachineCluster(t)
	observer := open(t, admin, nil)
	ok(t, observer.MkdirAll(ctx, "a/b/Maildir/new", nil))
	var s *mailstore.Store
	harness.Eventually(t, "a connection", func() (done bool) {
		var err error
		s, err = mailstore.Connect(ctx, admin, &mailstore.Options{Timeout: timeout})
		return err == nil
	})
	defer func() {
		if err := s.Close(); err != nil && !errors.Is(err, mailstore.ErrTemporary) {
			t.Error(err)
		}
	}()

	thawed := make(chan struct{})
	var err error
	harness.Eventually(t, "a delivery to reach its last step", func() (reached bool) {
		err = s.DeliverWithPause(ctx, "a/b/Maildir", func() {
			reached = true
			osd.Freeze()
			time.AfterFunc(timeout*3/2, func() {
				defer close(thawed)
				osd.Thaw()
			})
		})
		return reached
	})
	<-thawed
	left := len(strings.Fields(names(t, observer.FS(ctx), "a/b/Maildir/new")))
	t.Logf("%d messages after: %v", left, err)
	if err == nil { // a slow machine started the step late
		equal(t, left, 1)
		return
	}
	fails(t, err, mailstore.ErrTemporary)
	if !strings.Contains(err.Error(), "may have been delivered") {
		equal(t, left, 0)
	}
}

func TestFullStore(t *testing.T) {
	harness.Long(t)
	ctx, disk := t.Context(), t.TempDir()
	ok(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=1g"))
	t.Cleanup(func() { ok(t, syscall.Unmount(disk, 0)) })
	s := open(t, harness.StartClusterIn(t, disk).Conf, nil)
	ok(t, s.MkdirAll(ctx, "a/b", nil))
	message := noise(20 << 20)
	for delivered := range 50 {
		if _, err := s.Deliver(ctx, "a/b/Maildir", strings.NewReader(message), nil); err != nil {
			fails(t, err, mailstore.ErrTemporary, syscall.ENOSPC)
			equal(t, len(strings.Fields(names(t, s.FS(ctx), "a/b/Maildir/new"))), delivered)
			return
		}
	}
	t.Error("the store never became full")
}

func TestEncryption(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	admin, _ := oneMachineCluster(t)
	keys, wrongKeys := dir+"/keys", dir+"/wrong"
	harness.Run(t, "key", "create", "--key-file", keys)
	harness.Run(t, "key", "create", "--key-file", wrongKeys)
	node := harness.Start(t, harness.Options{Conf: admin, Args: []string{"--key-file", keys, "--encrypt"}})
	s, mnt := open(t, admin, &mailstore.Options{KeyFile: keys}), os.DirFS(node.Mount)
	ok(t, s.MkdirAll(ctx, "example.org/alice", nil))
	var name string
	for _, size := range []int{10, 100_000} {
		var err error
		name, err = s.Deliver(ctx, "example.org/alice/Maildir", strings.NewReader(noise(size)), nil)
		ok(t, err)
		holds(t, mnt, name, noise(size))
	}
	ok(t, os.WriteFile(node.Mount+"/example.org/alice/file", []byte("secret"), 0o600))
	holds(t, s.FS(ctx), "example.org/alice/file", "secret")

	fails(t, errOf(mailstore.Connect(ctx, admin, &mailstore.Options{KeyFile: wrongKeys})), mailstore.ErrNoKey, mailstore.ErrTemporary)
	keyless := open(t, admin, nil)
	fails(t, errOf(keyless.Get(ctx, name)), mailstore.ErrNoKey, mailstore.ErrTemporary)
	fails(t, errOf(keyless.Deliver(ctx, "example.org/alice/Maildir", strings.NewReader("x"), nil)), mailstore.ErrNoKey, mailstore.ErrTemporary)
	fails(t, keyless.MkdirAll(ctx, "example.org/bob", nil), mailstore.ErrNoKey, mailstore.ErrTemporary)
	equal(t, len(strings.Fields(names(t, keyless.FS(ctx), "example.org/alice/Maildir/new"))), 2)

	harness.Run(t, "destroy-keys", "--yes", node.Mount+"/example.org/alice")
	fails(t, errOf(s.Get(ctx, name)), fs.ErrPermission)
	fails(t, errOf(s.Deliver(ctx, "example.org/alice/Maildir", strings.NewReader("x"), nil)), fs.ErrPermission)

	// Every client below has the pool's file, so none looks for default credentials.
	ok(t, errors.Join(s.Close(), keyless.Close()))
	node.Term()
	t.Run("external pool", func(t *testing.T) {
		t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
		settings, bucket := provider.Pillarbox(t)
		config, err := json.Marshal(settings)
		ok(t, err)
		ok(t, os.WriteFile(dir+"/cloud.json", config, 0o600))
		harness.Run(t, "pool", "create", "cloud", "--type", "s3", "--config", dir+"/cloud.json", "--conf", admin)
		harness.Run(t, "pool", "set", "/", "cloud", "--conf", admin)
		opt := &mailstore.Options{KeyFile: keys, Pools: map[string]string{"cloud": dir + "/cloud.json"}}
		s := open(t, admin, opt)
		ok(t, s.MkdirAll(ctx, "example.org/carol", nil))
		put(t, s, "example.org/carol/large", noise(300_000))
		holds(t, open(t, admin, opt).FS(ctx), "example.org/carol/large", noise(300_000))
		var stored int64
		ok(t, fs.WalkDir(os.DirFS(bucket), ".", func(_ string, e fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := e.Info()
			if err == nil && !e.IsDir() {
				stored += info.Size()
			}
			return err
		}))
		if stored < 300_000 {
			t.Errorf("the external pool holds %d bytes", stored)
		}
	})
}
