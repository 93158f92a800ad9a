package crash

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func TestReload(t *testing.T) {
	bothModes(t, "", func(t *testing.T, s *service) {
		for _, step := range []func(*testing.T, *service){reloadKeepsFiles, reloadKeepsLocks, reloadUnderLoad, reloadFails} {
			step(t, s)
		}
		s.finish()
	})
}

func reloadKeepsFiles(t *testing.T, s *service) {
	s.install(harness.Binary(t))
	reload, bound, await := s.reloader(), s.bind(), watch(t, s.account)
	plain, unlinked := open(t, s.account+"/plain", "before "), open(t, s.account+"/unlinked", "before ")
	check(t, os.Remove(unlinked.Name()))
	mapped := open(t, s.account+"/mapped", "------")
	memory, err := unix.Mmap(int(mapped.Fd()), 0, 6, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, err)
	copy(memory, "abc")
	dir, err := os.Open(s.account)
	check(t, err)

	s.mustReload(reload)

	running, err := os.Stat(fmt.Sprintf("/proc/%d/exe", s.WorkerPid()))
	check(t, err)
	if installed, err := os.Stat(s.binary); err != nil || !os.SameFile(running, installed) {
		t.Errorf("the worker does not run the installed binary (%v)", err)
	}
	if end, err := unix.Seek(int(plain.Fd()), 0, unix.SEEK_HOLE); err != nil || end != int64(len("before ")) {
		t.Errorf("the first hole is at %d (%v)", end, err)
	}
	for _, f := range []*os.File{plain, unlinked} {
		_, err := f.WriteString("after")
		check(t, errors.Join(err, f.Sync()))
		wantContent(t, f, "before after")
		check(t, f.Close())
	}
	copy(memory[3:], "def")
	check(t, errors.Join(unix.Msync(memory, unix.MS_SYNC), unix.Munmap(memory), mapped.Close(), dir.Sync(), dir.Close()))
	wantFile(t, s.elsewhere()+"/mapped", "abcdef")
	wantFile(t, bound+"/plain", "before after")
	check(t, os.WriteFile(s.elsewhere()+"/announced", nil, 0o644))
	await("announced")
}

func reloadKeepsLocks(t *testing.T, s *service) {
	holder, flocked := open(t, s.account+"/locked", ""), open(t, s.account+"/flocked", "")
	waiter, rival := open(t, holder.Name(), ""), open(t, s.elsewhere()+"/locked", "")
	check(t, errors.Join(lock(holder, unix.F_OFD_SETLK, unix.F_WRLCK), unix.Flock(int(flocked.Fd()), unix.LOCK_EX)))
	granted := make(chan error, 1)
	go func() { granted <- lock(waiter, unix.F_OFD_SETLKW, unix.F_WRLCK) }()
	interrupted := harness.Daemon(t, exec.Command("flock", flocked.Name(), "true"))
	interrupted.Await("flock waits", func() bool {
		call, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", interrupted.Pid()))
		return strings.HasPrefix(string(call), fmt.Sprint(unix.SYS_FLOCK, " "))
	})
	var reloaded atomic.Bool
	var rivals errgroup.Group
	rivals.Go(func() error {
		for range harness.Poll() {
			done := reloaded.Load()
			if err := lock(rival, unix.F_OFD_SETLK, unix.F_WRLCK); !errors.Is(err, unix.EAGAIN) {
				return fmt.Errorf("another owner's attempt to lock: %w", errors.Join(err, errors.New("not refused")))
			}
			if done {
				break
			}
		}
		return nil
	})

	s.mustReload(s.reloader())
	s.mustReload(s.reloader())

	reloaded.Store(true)
	check(t, rivals.Wait())
	select {
	case err := <-granted:
		t.Fatalf("the wait for a held lock ended: %v", err)
	case <-interrupted.Done():
		t.Fatalf("flock ended: %s", interrupted.Log())
	default:
	}
	interrupted.Kill()
	check(t, errors.Join(holder.Close(), <-granted, waiter.Close(), flocked.Close()))
	check(t, lock(rival, unix.F_OFD_SETLKW, unix.F_WRLCK))
	second := open(t, s.elsewhere()+"/flocked", "")
	check(t, errors.Join(unix.Flock(int(second.Fd()), unix.LOCK_EX), second.Close(), rival.Close()))
}

// increment adds one to a counter in a file, under a lock.
func increment(f *os.File) error {
	if err := lock(f, unix.F_OFD_SETLKW, unix.F_WRLCK); err != nil {
		return fmt.Errorf("lock: %w", err)
	}
	text, n := make([]byte, 8), 0
	_, err := f.ReadAt(text, 0)
	if err == nil {
		_, err = fmt.Sscan(string(text), &n)
	}
	if err == nil {
		_, err = f.WriteAt(fmt.Appendf(nil, "%8d", n+1), 0)
	}
	return errors.Join(err, lock(f, unix.F_OFD_SETLK, unix.F_UNLCK))
}

// reloadUnderLoad counts under a lock from both hosts, and delivers into an account that only
// the reloaded host uses.
func reloadUnderLoad(t *testing.T, s *service) {
	check(t, os.WriteFile(s.account+"/counter", fmt.Appendf(nil, "%8d", 0), 0o644))
	own := s.mount + "/example.org/bob"
	check(t, os.Mkdir(own, 0o755))
	var counted, delivered atomic.Int64
	var stop atomic.Bool
	var load errgroup.Group
	defer func() { stop.Store(true); _ = load.Wait() }()
	for _, dir := range []string{s.account, s.account, s.elsewhere()} {
		f := open(t, dir+"/counter", "")
		load.Go(func() error {
			for range harness.Poll() {
				if stop.Load() {
					break
				}
				if err := increment(f); err != nil {
					return err
				}
				counted.Add(1)
			}
			return f.Close()
		})
	}
	body := func(i int64) []byte { return []byte(strings.Repeat(fmt.Sprintln(i), 1+int(i%4)*20000)) }
	load.Go(func() error {
		for range harness.Poll() {
			if stop.Load() {
				break
			}
			i := delivered.Load()
			if err := errors.Join(writeFile(own+"/tmp", body(i), i%2 == 0), os.Rename(own+"/tmp", fmt.Sprint(own, "/", i))); err != nil {
				return err
			}
			delivered.Add(1)
		}
		return nil
	})
	for range harness.Scale(2, harness.Soak(5, 20)) {
		s.mustReload(s.reloader())
	}
	stop.Store(true)
	check(t, load.Wait())
	wantFile(t, s.elsewhere()+"/counter", fmt.Sprintf("%8d", counted.Load()))
	for i := range delivered.Load() {
		wantFile(t, fmt.Sprint(s.elsewhere(), "/../bob/", i), string(body(i)))
	}
	if counted.Load() == 0 || delivered.Load() == 0 || harness.LogsProblem(s.Log()) {
		t.Errorf("%d increments, %d deliveries; log:\n%s", counted.Load(), delivered.Load(), s.Log())
	}
}

func reloadFails(t *testing.T, s *service) {
	f := open(t, s.account+"/kept", "")
	check(t, errors.Join(os.Remove(f.Name()), lock(f, unix.F_OFD_SETLK, unix.F_WRLCK)))
	port, written := harness.FreePort(t), ""
	occupy(t, port)
	for _, c := range []struct {
		want   string
		change func()
	}{
		{"no such file", func() { check(t, os.Remove(s.binary)) }},
		{"exec format error", func() { s.install(s.settings) }},
		{"exit status 1", func() { s.install("/bin/false") }},
		{"cache-memory", func() { s.install(harness.Binary(t)); s.configure(`cache-memory = "lots"`) }},
		{"/nonexistent", func() { s.configure(`key-file = "/nonexistent"`) }},
		// This one fails only after the old worker has exited.
		{"address already in use", func() { s.configure(fmt.Sprintf("metrics = %q", port)) }},
	} {
		c.change()
		out, err := s.reloader()()
		if err == nil || !strings.Contains(out, c.want) || !strings.Contains(out, "continues to serve") {
			t.Errorf("want a failure with %q, got %v: %s", c.want, err, out)
		}
		_, err = f.WriteString(c.want)
		check(t, err)
		written += c.want
	}
	wantContent(t, f, written)
	check(t, f.Close())
}
