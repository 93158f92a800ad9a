// Package sandbox runs a command in its own mount and network namespaces, with
// its own temporary directory.
//
// A supervisor process removes all processes, mounts and temporary files of the
// command when the command exits, when the context ends, or when the caller dies.
// There is no PID namespace, because a mount inside one cannot see inotify
// watches and takes another code path than in production.
package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"
)

const supervisorName = "pillarbox-test-sandbox"

// stateDir has a fixed path because the user database points into it. Each
// sandbox gets an empty one.
const stateDir = "/var/lib/pillarbox-test"

// locationDir is where the product records the file systems of stores. Each sandbox gets an empty one.
const locationDir = "/var/lib/pillarbox-locations"

// Command prepares argv to run in a sandbox. It fails if argv fails or leaves a
// process or a mount behind. The calling program must have called Init.
func Command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", argv...)
	cmd.Args[0] = supervisorName
	cmd.SysProcAttr = &unix.SysProcAttr{
		Unshareflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET,
		Setsid:       true, // survives a signal to the caller's process group
		Pdeathsig:    unix.SIGTERM,
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	return cmd
}

// Init must be called first in main. It does not return in a supervisor.
func Init() {
	if os.Args[0] != supervisorName {
		return
	}
	if err := supervise(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "sandbox:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func supervise(argv []string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	defer stop()
	tmp, err := os.MkdirTemp("", "pb") // short, for the sockets below it
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	if err := errors.Join(
		os.Chmod(tmp, 0o777|os.ModeSticky),
		os.MkdirAll(stateDir, 0o755),
		unix.Mount("tmpfs", stateDir, "tmpfs", 0, "mode=755"),
		os.MkdirAll(locationDir, 0o700),
		unix.Mount("tmpfs", locationDir, "tmpfs", 0, "mode=700"),
		enableLoopback(),
		unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0),
	); err != nil {
		return fmt.Errorf("set up: %w", err)
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "TMPDIR="+tmp)
	if err := cmd.Start(); err != nil {
		return err
	}
	result, childless := make(chan error, 1), make(chan struct{})
	go reap(cmd.Process.Pid, result, childless)
	select {
	case err = <-result:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err == nil {
		select { // grandchildren may still be exiting
		case <-childless:
		case <-ctx.Done():
		case <-time.After(10 * time.Second):
		}
	}
	return errors.Join(err, cleanUp(tmp, childless))
}

// reap collects all descendants. It sends the result of process pid, and closes
// childless when none is left.
func reap(pid int, result chan<- error, childless chan<- struct{}) {
	defer close(childless)
	for {
		var status unix.WaitStatus
		got, err := unix.Wait4(-1, &status, 0, nil)
		if errors.Is(err, unix.ECHILD) {
			return
		}
		if got != pid {
			continue
		}
		if status.Signaled() {
			err = fmt.Errorf("signal: %v", status.Signal())
		} else if status.ExitStatus() != 0 {
			err = fmt.Errorf("exit status %d", status.ExitStatus())
		}
		result <- err
	}
}

func enableLoopback() error {
	req, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	req.SetUint16(unix.IFF_UP)
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, req), unix.Close(fd))
}
