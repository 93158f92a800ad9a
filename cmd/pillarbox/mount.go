package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/datadir"
	"pillarbox/cmd/internal/node"
	"pillarbox/cmd/internal/service"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/internal/mon/health"
	"pillarbox/internal/terminal"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func mountCommand() *cli.Command {
	options := mountOptions(&cli.StringFlag{Name: "log-file", Usage: "`FILE` to append the log to (default: DIR/log/pillarbox.log)"})
	return &cli.Command{
		Name:      "mount",
		Usage:     "mount a store in the background",
		ArgsUsage: "MOUNTPOINT",
		Description: "Exits with 0 when the mount is ready. To mount from /etc/fstab, link /sbin/mount.pillarbox to this program and " +
			"add the line below. For a cluster, see 'fstab and mount options' in the manual.\n\n" +
			"    pillarbox:DIR  MOUNTPOINT  pillarbox  _netdev,nofail,x-systemd.mount-timeout=infinity,x-systemd.requires-mounts-for=DIR  0  0",
		Flags: append(flagsOf(options), optionListFlag(),
			// mount(8) passes these to every helper.
			&cli.BoolFlag{Name: "s", Hidden: true}, &cli.BoolFlag{Name: "f", Hidden: true}, &cli.BoolFlag{Name: "n", Hidden: true},
			&cli.BoolFlag{Name: "v", Hidden: true}, &cli.StringFlag{Name: "t", Hidden: true}),
		Action: func(c *cli.Context) error {
			opt, err := parseUp(c, options)
			if err != nil {
				return err
			}
			if opt.remount {
				return mountpoint.Remount(opt.Point, opt.Flags, c.Bool("f"))
			}
			if opt.logFile == "" {
				opt.logFile = filepath.Join(opt.Data+opt.Conf, datadir.LogDir, "pillarbox.log")
			}
			if mountpoint.Within(opt.logFile, opt.Point) && !mountpoint.Within(opt.Data, opt.Point) {
				return usageError("--log-file %s is inside the mount point; choose another path", opt.logFile)
			}
			if err := opt.warnIgnored(c); err != nil || c.Bool("f") { // mount -f: everything but the mount
				return err
			}
			_, missing := os.Stat(filepath.Join(opt.Data, datadir.StoreFile))
			creates := opt.Data != "" && missing != nil && datadir.CheckStoreMounted(opt.Data) == nil
			if err := mountInBackground(c, opt); err != nil {
				return err
			}
			if creates {
				fmt.Fprintf(c.App.ErrWriter, "pillarbox: created a new, empty store in %s\n", terminal.Quote(opt.Data))
			}
			return errors.Join(noteMissingFlags(c, opt.Point), noteCache(c, opt))
		},
	}
}

// noteMissingFlags prints the health checks that a forgotten flag causes.
func noteMissingFlags(c *cli.Context, point string) error {
	st, err := adminapi.Health.Call(c.Context, adminapi.Mount(point), adminapi.None{})
	if err != nil {
		return warn(c.App.ErrWriter, "mounted, but the health is unknown: "+terminal.OneLine(err))
	}
	st.Checks = slices.DeleteFunc(st.Checks, func(ch mon.HealthCheck) bool {
		return !slices.Contains([]objstore.HealthCode{objstore.KeyMissing, objstore.PoolNoCredentials, objstore.PoolNotShipped}, objstore.HealthCode(ch.Code))
	})
	var errs []error
	for _, line := range health.Lines(st) {
		errs = append(errs, warn(c.App.ErrWriter, line))
	}
	return errors.Join(errs...)
}

// noteCache says where who mounts sees it that the disk cache cannot be used: the mount
// does without, and its log is in a file.
func noteCache(c *cli.Context, opt *upOptions) error {
	if opt.Stack.Cache.Dir == "" {
		return nil
	}
	st, err := adminapi.Stats.Call(c.Context, adminapi.Mount(opt.Point), adminapi.None{})
	if err != nil {
		return err
	}
	if st.Cache == nil || st.Cache.Away == "" {
		return nil
	}
	_, err = fmt.Fprintf(c.App.ErrWriter, "note: %s is mounted without its disk cache and will retry it periodically: %s\n", opt.Point, st.Cache.Away)
	return err
}

const (
	readyLine    = "ready"
	statusPrefix = "status: "

	// waitFlag tells the background process that systemd runs its parent.
	waitFlag = "wait-for-dependencies"
)

// mountInBackground starts up as a daemon and waits until it is ready. The
// child tells through a pipe: "ready", or the line that says why not. Status lines may precede it.
func mountInBackground(c *cli.Context, opt *upOptions) error {
	args, err := opt.backgroundArgs(c)
	if err != nil {
		return err
	}
	if service.Managed() {
		args = append(args, "--"+waitFlag)
	}
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	defer r.Close()
	cmd := exec.Command("/proc/self/exe", append(args, "--ready-fd", "3", "--", opt.Point)...)
	cmd.Args[0] = "pillarbox"
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr // until the child has its log file
	cmd.ExtraFiles = []*os.File{w}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	w.Close()
	if err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	lines := bufio.NewReader(r)
	line, err := lines.ReadString('\n')
	for ; strings.HasPrefix(line, statusPrefix); line, err = lines.ReadString('\n') {
		fmt.Fprint(c.App.ErrWriter, "pillarbox: ", strings.TrimPrefix(line, statusPrefix))
	}
	if line = strings.TrimSuffix(line, "\n"); line == readyLine {
		if mountpoint.IsDead(opt.Point) {
			return fmt.Errorf("the background process exited as soon as the mount was up; see the log %s", opt.logFile)
		}
		return cmd.Process.Release()
	}
	werr := cmd.Wait()
	if line != "" && (err == nil || errors.Is(err, io.EOF)) {
		if code := cmd.ProcessState.ExitCode(); code > 0 {
			return failure(code, "%s", line)
		}
		return errors.New(line)
	}
	return fmt.Errorf("the background process exited before the mount was up (%v); see the log %s", werr, opt.logFile)
}

// upInBackground is the child of mountInBackground.
func upInBackground(ctx context.Context, opt *upOptions, ready *os.File, wait bool) error {
	unix.CloseOnExec(int(ready.Fd()))
	log, err := newLog(os.Stderr, opt.logFormat, opt.debug)
	if err := errors.Join(err, os.Chdir("/")); err != nil { // all paths are absolute by now
		return err
	}
	opt.Stack.Log = log
	logging, told := false, false
	if wait {
		opt.Waiter = &service.Waiter{Log: log, Report: func(status string) error {
			_, err := ready.WriteString(statusPrefix + status + "\n") // fails if the parent has been stopped
			return err
		}}
	}
	err = node.Serve(ctx, opt.MountOptions, node.Hooks{
		Locked: func() error {
			err := logToFile(opt.logFile)
			logging = err == nil
			return err
		},
		Ready: func(*datadir.Info) error {
			told = true
			_, err := ready.WriteString(readyLine + "\n")
			return errors.Join(err, ready.Close())
		},
	})
	if err == nil {
		return nil
	}
	if logging {
		log.Error("exited with an error", "err", err)
	}
	if !told {
		if _, werr := ready.WriteString(terminal.OneLine(err) + "\n"); werr != nil {
			return err // nobody listens: stderr is all there is
		}
	}
	return &exitError{code: exitCode(err), err: errors.New("")}
}

// logToFile makes a file take what goes to stdout and stderr, a crash's stack
// included.
func logToFile(name string) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return fmt.Errorf("create the log directory: %w", err)
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	defer f.Close()
	for fd := 1; fd <= 2; fd++ {
		if err := unix.Dup3(int(f.Fd()), fd, 0); err != nil {
			return fmt.Errorf("redirect output to the log: %w", err)
		}
	}
	return nil
}
