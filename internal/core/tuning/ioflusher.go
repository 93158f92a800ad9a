package tuning

import (
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// restartedEnv marks the second execution of the program, and carries the process name.
const restartedEnv = "PILLARBOX_RESTARTED_AS"

var ioFlusherErr error

// BecomeIOFlusher gives every thread the IO_FLUSHER state of prctl(2). A process that serves
// a loop device needs it: otherwise its allocations can wait for writes that it must
// complete itself. Without CAP_SYS_RESOURCE the process continues as it is.
//
// It executes the program again, so call it from an init function. Those run on the main
// thread, which alone has the parent death signal.
func BecomeIOFlusher() {
	ioFlusherErr = setOnAllThreads(unix.PR_SET_IO_FLUSHER)
}

// IOFlusherError returns why BecomeIOFlusher had no effect, or nil.
func IOFlusherError() error { return ioFlusherErr }

// setOnAllThreads turns on a thread attribute that survives execve and that new threads
// inherit. The Go runtime already has several threads, and syscall.AllThreadsSyscall does
// not work with cgo, so it sets the attribute on this thread and executes the program again.
func setOnAllThreads(option int) error {
	if name, restarted := os.LookupEnv(restartedEnv); restarted {
		_ = os.WriteFile("/proc/self/comm", []byte(name), 0) // ps would show "exe"
		return os.Unsetenv(restartedEnv)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(option, 1, 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	name, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		return err
	}
	env := append(os.Environ(), restartedEnv+"="+strings.TrimSuffix(string(name), "\n"))
	return os.NewSyscallError("execve", unix.Exec("/proc/self/exe", os.Args, env))
}
