package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs"
)

// release is a binary with the arguments that make it a worker. The open file stays
// executable after an upgrade has replaced it.
type release struct {
	binary  *os.File
	args    []string
	version string // known once a worker has reported it
}

// installedPath returns the path by which this program was started, with its symbolic links,
// because an upgrade may change one.
func installedPath() (string, error) {
	running, err := os.Stat("/proc/self/exe")
	if err != nil {
		return "", err
	}
	if path, err := exec.LookPath(os.Args[0]); err == nil {
		if found, err := os.Stat(path); err == nil && os.SameFile(found, running) {
			return filepath.Abs(path)
		}
	}
	return os.Executable()
}

// worker is the process that opens the store and serves the mount.
type worker struct {
	release
	process   *os.Process
	channel   *channel
	messages  chan message // closed when the process has exited
	warning   string
	served    time.Time // when it was told to serve
	unapplied error     // a setting that it serves without
	deadline  *time.Timer
	overdue   atomic.Int64 // the time limit that it was killed for
	ended     atomic.Bool

	// Valid once messages is closed.
	crashed bool
	result  error
}

func startWorker(r release, a Assignment, lock *os.File, c *fusefs.Connection) (*worker, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	theirs := os.NewFile(uintptr(pair[1]), "supervisor")
	defer func() { _ = theirs.Close() }()
	w := &worker{release: r, messages: make(chan message, 1), crashed: true}
	if w.channel, err = newChannel(os.NewFile(uintptr(pair[0]), "worker")); err != nil {
		return nil, err
	}
	cmd := &exec.Cmd{
		Path: "/proc/self/fd/" + strconv.Itoa(fdBinary), Args: append([]string{"pillarbox"}, r.args...),
		Stdout: os.Stdout, Stderr: os.Stderr, ExtraFiles: []*os.File{theirs, lock, r.binary},
		SysProcAttr: &unix.SysProcAttr{Pdeathsig: unix.SIGKILL},
	}
	if c != nil {
		a.Terms, cmd.ExtraFiles = &c.Terms, append(cmd.ExtraFiles, c.Device, c.Journal)
	}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig fires when the thread that forked exits
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			w.follow(cmd)
		}
	}()
	if err := <-started; err != nil {
		if path := (*os.PathError)(nil); errors.As(err, &path) {
			err = path.Err
		}
		return nil, errors.Join(fmt.Errorf("execute %s: %w", r.binary.Name(), err), w.channel.conn.Close())
	}
	w.process = cmd.Process
	a.Protocol = protocolVersion
	w.send(message{Kind: kindAssign, Assignment: &a})
	return w, nil
}

// follow passes on the worker's messages, and collects its result.
func (w *worker) follow(cmd *exec.Cmd) {
	defer close(w.messages)
	defer w.ended.Store(true)
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait()                 // ProcessState tells
		_ = w.channel.conn.CloseRead() // a child of the worker may still have the socket
		close(exited)
	}()
	for {
		m, err := w.channel.receive()
		if err != nil {
			break
		}
		if m.Kind == kindExit {
			w.crashed, w.result = false, m.err()
		} else {
			w.messages <- m
		}
	}
	<-exited
	_ = w.channel.conn.Close()
	if w.crashed {
		w.result = fmt.Errorf("process %d ended unexpectedly (%v)", cmd.Process.Pid, cmd.ProcessState)
	}
}

// send ignores a failure, which shows as the worker's exit.
func (w *worker) send(m message) { _ = w.channel.send(m) }

func (w *worker) signal(sig unix.Signal) { _ = w.process.Signal(sig) } // it may have exited

// kill ends a worker that has not served, and waits for it.
func (w *worker) kill() {
	w.signal(unix.SIGKILL)
	for open := true; open; {
		_, open = <-w.messages
	}
}

// killAfter kills the worker unless spare is called in time.
func (w *worker) killAfter(limit time.Duration) {
	w.deadline = time.AfterFunc(limit, func() {
		w.overdue.Store(int64(limit))
		w.signal(unix.SIGKILL)
	})
}

func (w *worker) spare() {
	if w.deadline != nil {
		w.deadline.Stop()
	}
}

func (w *worker) exited() bool { return w.ended.Load() }

// exitError says why a worker has exited.
func (w *worker) exitError() error {
	if limit := time.Duration(w.overdue.Load()); limit != 0 {
		return fmt.Errorf("process %d did not respond within %v", w.process.Pid, limit)
	}
	return cmp.Or(w.result, errors.New("the worker has stopped"))
}

// dying reports whether the kernel has begun to end the process.
func (w *worker) dying() bool {
	const exiting = 0x4 // PF_EXITING
	threads, err := procfs.AllThreads(w.process.Pid)
	if err != nil {
		return false
	}
	// The main thread stays listed after its exit. If it is the one that is stuck, no other is left.
	if len(threads) == 1 {
		return true
	}
	main, err := procfs.NewProc(w.process.Pid)
	if err != nil {
		return false
	}
	stat, err := main.Stat()
	return err == nil && stat.Flags&exiting != 0
}

// writesToFUSE reports whether a thread is known to be blocked in a write to the FUSE device.
func (w *worker) writesToFUSE() bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", w.process.Pid))
	return slices.ContainsFunc(threads, func(thread string) bool {
		var call, fd int
		state, _ := os.ReadFile(thread + "/syscall")
		if _, err := fmt.Sscan(string(state), &call, &fd); err != nil || call != unix.SYS_WRITE && call != unix.SYS_WRITEV {
			return false
		}
		file, _ := os.Readlink(fmt.Sprint(thread, "/fd/", fd))
		return file == "/dev/fuse"
	})
}
