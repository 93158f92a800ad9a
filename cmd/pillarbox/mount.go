package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/health"
	"pillarbox/cmd/internal/terminal"
	"pillarbox/mon"
	"pillarbox/objstore"
)

func mountCommand() *cli.Command {
	return &cli.Command{
		Name:      "mount",
		Usage:     "mount a store in the background",
		ArgsUsage: "MOUNTPOINT",
		Description: "Exits with 0 when the mount is ready. To mount from /etc/fstab, link /sbin/mount.pillarbox to this program and " +
			"add:\n\n    pillarbox:DIR  MOUNTPOINT  pillarbox  _netdev  0  0",
		Flags: append(upFlags(),
			&cli.StringFlag{Name: "log-file", Usage: "`FILE` to append the log to (default: DIR/log/pillarbox.log)"},
			// mount(8) passes these to every helper.
			&cli.BoolFlag{Name: "s", Hidden: true}, &cli.BoolFlag{Name: "f", Hidden: true}, &cli.BoolFlag{Name: "n", Hidden: true},
			&cli.BoolFlag{Name: "v", Hidden: true}, &cli.StringFlag{Name: "t", Hidden: true}),
		Action: func(c *cli.Context) error {
			opt, err := parseUp(c)
			if err != nil {
				return err
			}
			if opt.remount {
				return remount(opt, c.Bool("f"))
			}
			if opt.logFile == "" {
				opt.logFile = filepath.Join(opt.data+opt.conf, logDir, "pillarbox.log")
			} else if opt.logFile, err = filepath.Abs(opt.logFile); err != nil {
				return fmt.Errorf("log file: %w", err)
			}
			if within(opt.logFile, opt.point) && !within(opt.data, opt.point) {
				return usageError("--log-file %s is inside the mount point; choose another path", opt.logFile)
			}
			if err := opt.warnIgnored(c); err != nil || c.Bool("f") { // mount -f: everything but the mount
				return err
			}
			_, missing := os.Stat(filepath.Join(opt.data, storeFile))
			if err := mountInBackground(opt); err != nil {
				return err
			}
			if opt.data != "" && missing != nil {
				fmt.Fprintf(c.App.ErrWriter, "pillarbox: created a new, empty store in %s\n", terminal.Quote(opt.data))
			}
			return errors.Join(noteMissingFlags(c, opt), noteCache(c, opt))
		},
	}
}

// args are the arguments of up that mean the same.
func (o *upOptions) args() []string {
	store := []string{"--data", o.data}
	if o.conf != "" {
		store = []string{"--conf", o.conf}
	}
	args := append(append([]string{"up"}, store...), "--log-format", o.logFormat, "--log-file", o.logFile)
	if o.volumeDepth != 0 {
		args = append(args, "--volume-depth", strconv.Itoa(o.volumeDepth))
	}
	var list []string
	for _, f := range []struct {
		set  bool
		name string
	}{{o.dirSync, "dirsync"}, {o.nonempty, "nonempty"}, {o.debug, "debug"}, {o.suid, "suid"}, {o.dev, "dev"}, {o.noExec, "noexec"}, {o.readOnly, "ro"}, {o.encrypt, "encrypt"}} {
		if f.set {
			list = append(list, f.name)
		}
	}
	if o.timeout != 0 {
		list = append(list, "timeout="+o.timeout.String())
	}
	if len(list) > 0 {
		args = append(args, "-o", strings.Join(list, ","))
	}
	if o.conf == "" && len(o.pools) > 0 && !o.encrypt {
		args = append(args, "--encrypt=false")
	}
	if o.keyFile != "" {
		args = append(args, "--key-file", o.keyFile)
	}
	args = append(append(append(args, o.pools.args()...), o.ship.args()...), o.packArgs()...)
	if o.metrics != "" {
		args = append(args, "--metrics", o.metrics)
	}
	if o.pprof != "" {
		args = append(args, "--pprof", o.pprof)
	}
	return append(append(args, o.cache.args()...), o.s3.args()...)
}

// remount changes what the kernel enforces of a mount that is up. The other options
// count from the next mount on.
func remount(opt upOptions, pretend bool) error {
	mnt, err := mountAt(opt.point)
	if err != nil {
		return err
	}
	if _, ours := mnt.dataDir(); !ours {
		return failure(exitInUse, "%s is not a Pillarbox mount point", opt.point)
	}
	flags := uintptr(unix.MS_REMOUNT)
	for _, f := range []struct {
		set  bool
		flag uintptr
	}{{opt.readOnly, unix.MS_RDONLY}, {!opt.suid, unix.MS_NOSUID}, {!opt.dev, unix.MS_NODEV}, {opt.noExec, unix.MS_NOEXEC}} {
		if f.set {
			flags |= f.flag
		}
	}
	if pretend {
		return nil
	}
	err = unix.Mount("", opt.point, "", flags, "")
	if errors.Is(err, unix.EBUSY) {
		return failure(exitMount, "remount %s read-only: files in it are open for writing", opt.point)
	}
	if err != nil {
		return failure(exitMount, "remount %s: %w", opt.point, err)
	}
	return nil
}

// noteMissingFlags prints the health checks that a forgotten flag causes.
func noteMissingFlags(c *cli.Context, opt upOptions) error {
	var st mon.Status
	if err := askMount(c.Context, opt.point, http.MethodGet, "/health", nil, &st); err != nil {
		return warn(c.App.ErrWriter, "mounted, but the health is unknown: "+oneLine(err))
	}
	st.Checks = slices.DeleteFunc(st.Checks, func(ch mon.HealthCheck) bool {
		return !slices.Contains([]objstore.HealthCode{objstore.KeyMissing, objstore.PoolNoCredentials, objstore.PoolNotShipped}, objstore.HealthCode(ch.Code))
	})
	var errs []error
	for _, line := range health.Lines(&st) {
		errs = append(errs, warn(c.App.ErrWriter, line))
	}
	return errors.Join(errs...)
}

// noteCache says where who mounts sees it that the disk cache cannot be used: the mount
// does without, and its log is in a file.
func noteCache(c *cli.Context, opt upOptions) error {
	if opt.cache.dir == "" {
		return nil
	}
	st := &mountStats{}
	if err := askMount(c.Context, opt.point, http.MethodGet, "/stats", nil, st); err != nil {
		return err
	}
	if st.Cache == nil || st.Cache.Away == "" {
		return nil
	}
	_, err := fmt.Fprintf(c.App.ErrWriter, "note: %s is mounted without its disk cache and will retry it periodically: %s\n", opt.point, st.Cache.Away)
	return err
}

const readyLine = "ready"

// mountInBackground starts up as a daemon and waits until it is ready. The
// child tells through a pipe: "ready", or the line that says why not.
func mountInBackground(opt upOptions) error {
	r, w, err := os.Pipe()
	if err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	defer r.Close()
	cmd := exec.Command("/proc/self/exe", append(opt.args(), "--ready-fd", "3", "--", opt.point)...)
	cmd.Args[0] = "pillarbox"
	cmd.Dir = "/"
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr // until the child has its log file
	cmd.ExtraFiles = []*os.File{w}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	w.Close()
	if err != nil {
		return fmt.Errorf("start the background process: %w", err)
	}
	line, err := bufio.NewReader(r).ReadString('\n')
	if line = strings.TrimSuffix(line, "\n"); line == readyLine {
		if isDead(opt.point) {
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
func upInBackground(ctx context.Context, opt upOptions, ready *os.File) error {
	unix.CloseOnExec(int(ready.Fd()))
	log, err := newLog(os.Stderr, opt.logFormat, opt.debug)
	if err != nil {
		return err
	}
	logging, told := false, false
	err = up(ctx, opt, log, upHooks{
		locked: func() error {
			err := logToFile(opt.logFile)
			logging = err == nil
			return err
		},
		ready: func(*dataDir) error {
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
		if _, werr := ready.WriteString(oneLine(err) + "\n"); werr != nil {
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
