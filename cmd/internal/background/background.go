// Package background runs a mount as a daemon. The parent waits on a pipe, through which the
// child sends any number of status lines and then one result: "ready", or an error.
package background

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/terminal"
)

// ReadyFD is the child's descriptor of the pipe.
const ReadyFD = 3

const (
	readyLine    = "ready"
	statusPrefix = "status: "
)

// Failure is an error that the child has reported.
type Failure struct {
	Text     string
	ExitCode int // -1 if a signal ended it
}

func (f *Failure) Error() string { return f.Text }

// Start runs this program with args in a new session, and waits until it is ready. It
// copies the child's status lines to status.
func Start(args []string, logFile string, status io.Writer) error {
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	defer func() { _ = r.Close() }() // it was only read
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = "pillarbox"
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr // until the child has its log file
	cmd.ExtraFiles = []*os.File{w}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	_ = w.Close() // only the child writes
	if err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	lines := bufio.NewReader(r)
	line, err := lines.ReadString('\n')
	for ; strings.HasPrefix(line, statusPrefix); line, err = lines.ReadString('\n') {
		_, _ = fmt.Fprint(status, "pillarbox: ", strings.TrimPrefix(line, statusPrefix))
	}
	if line = strings.TrimSuffix(line, "\n"); line == readyLine {
		return cmd.Process.Release()
	}
	exit := cmd.Wait()
	if line != "" && (err == nil || errors.Is(err, io.EOF)) {
		return &Failure{line, cmd.ProcessState.ExitCode()}
	}
	return fmt.Errorf("the background process exited before the mount was up (%v); see the log %s", exit, logFile)
}

// Child is the process that Start has started.
type Child struct {
	pipe    *os.File
	logFile string
	log     *slog.Logger // writes to stderr

	logging, ready bool
}

// Detach takes over the pipe and leaves the working directory, so all paths must be absolute.
func Detach(readyFD int, logFile string, log *slog.Logger) (*Child, error) {
	unix.CloseOnExec(readyFD)
	return &Child{pipe: os.NewFile(uintptr(readyFD), "ready"), logFile: logFile, log: log}, os.Chdir("/")
}

// Report sends a status line. It fails if the parent has exited.
func (c *Child) Report(status string) error { return c.send(statusPrefix + status) }

func (c *Child) send(line string) error {
	_, err := c.pipe.WriteString(line + "\n")
	return err
}

// Ready lets the parent exit.
func (c *Child) Ready() error {
	c.ready = true
	return errors.Join(c.send(readyLine), c.pipe.Close())
}

// Fail logs an error, and passes it to a parent that is still waiting. It returns false if the
// parent has exited early, so that the caller has to print the error.
func (c *Child) Fail(err error) (reported bool) {
	if c.logging {
		c.log.Error("exited with an error", "err", err)
	}
	return c.ready || c.send(terminal.OneLine(err)) == nil
}

// OpenLog redirects stdout and stderr to the log file, which then also gets the stack of a crash.
func (c *Child) OpenLog() error {
	if err := os.MkdirAll(filepath.Dir(c.logFile), 0o700); err != nil {
		return fmt.Errorf("create the log directory: %w", err)
	}
	f, err := os.OpenFile(c.logFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	defer func() { _ = f.Close() }() // the duplicates stay open
	for fd := 1; fd <= 2; fd++ {
		if err := unix.Dup3(int(f.Fd()), fd, 0); err != nil {
			return fmt.Errorf("redirect output to the log: %w", err)
		}
	}
	c.logging = true
	return nil
}
