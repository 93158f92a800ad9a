package desk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"pillarbox/internal/ops/audit"
)

// stopTime is how long an interrupted command may take to reach a consistent state.
const stopTime = 30 * time.Second

// runCommand runs a command of this program for the caller, and decodes its report, which a failed command may have too.
// Rollback and export run like this, so they use the host's settings, and their memory is freed afterwards.
func (c Caller) runCommand(ctx context.Context, report any, name string, flags []string, operands ...string) error {
	args := append([]string{name, "--format=json"}, flags...)
	if conf := c.desk.Store.DovecotConf; conf != "" {
		args = append(args, "--dovecot-conf="+conf)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append(append(args, "--"), operands...)...)
	cmd.Args[0], cmd.Env = "pillarbox", append(os.Environ(), audit.ActorVariable+"="+c.actor)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, stopTime
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	runtime.LockOSThread() // the kernel sends that signal when the starting thread ends
	err := cmd.Run()
	runtime.UnlockOSThread()

	messages := strings.TrimSpace(stderr.String())
	if messages != "" {
		c.desk.Log.Info("messages of a command", "command", name, "by", c.actor, "text", messages)
	}
	decodeErr := json.Unmarshal(stdout.Bytes(), report)
	switch reason, given := strings.CutPrefix(messages[strings.LastIndexByte(messages, '\n')+1:], "pillarbox: "); {
	case err != nil && given:
		return errors.New(reason)
	case err != nil:
		return fmt.Errorf("run 'pillarbox %s': %w", name, err)
	case decodeErr != nil:
		return fmt.Errorf("read the report of 'pillarbox %s': %w", name, decodeErr)
	}
	return nil
}
