package main

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/node"
	"pillarbox/cmd/internal/settings"
	"pillarbox/cmd/internal/supervisor"
	"pillarbox/internal/core/tuning"
)

// workerFlag follows "up" in the command line of a mount's worker.
const workerFlag = "worker"

// backupSettingsFlag names the settings file for a worker that reads only its table [backup].
const backupSettingsFlag = "backup-settings"

// linkKey is the context key of a worker's link to its supervisor.
type linkKey struct{}

func isWorker(args []string) bool {
	return len(args) > 2 && args[1] == "up" && args[2] == "--"+workerFlag
}

// runApp runs a command line. A worker reports its result to the supervisor, including
// errors in its flags and settings.
func runApp(ctx context.Context, app *cli.App, args []string) error {
	if !isWorker(args) {
		return app.RunContext(ctx, arrange(app, args))
	}
	link, err := supervisor.Join()
	if link == nil {
		return err
	}
	return link.Exit(app.RunContext(context.WithValue(ctx, linkKey{}, link), arrange(app, args)))
}

func work(c *cli.Context, options []option, link *supervisor.Link) error {
	opt, err := parseMount(c, options, link.Point) // the mount cannot respond to a lookup of its path
	if err != nil {
		return err
	}
	if opt.Stack.Log, err = newLog(c.App.ErrWriter, opt.logFormat, opt.debug); err != nil {
		return err
	}
	opt.setWorkerArgs(c)
	if err := tuning.IOFlusherError(); err != nil {
		opt.Stack.Log.Debug("running without PR_SET_IO_FLUSHER, which needs CAP_SYS_RESOURCE; only block images depend on it", "reason", err)
	}
	return opt.MarkUnreachable(node.Work(c.Context, opt.MountOptions, link))
}

func (o *upOptions) setWorkerArgs(c *cli.Context) {
	o.WorkerArgs = append(slices.Insert(o.args(), 1, "--"+workerFlag), "--", o.Point)
	if o.ReloadArgs = o.WorkerArgs; c.IsSet("settings") {
		o.ReloadArgs = slices.Insert(slices.Clone(os.Args[1:]), 1, "--"+workerFlag)
	}
	file := cmp.Or(c.String("settings"), c.String(backupSettingsFlag))
	if abs, err := filepath.Abs(file); file != "" && err == nil {
		o.HasBackupJob = backupJobIn(abs)
		o.WorkerArgs = slices.Insert(slices.Clone(o.WorkerArgs), 2, "--"+backupSettingsFlag+"="+abs)
	}
}

// backupJobIn returns a function that reports whether a settings file now names a backup location. It is nil for "".
func backupJobIn(name string) func() bool {
	if name == "" {
		return nil
	}
	schema := settingsSchema()
	return func() bool {
		file, err := settings.Load(name, schema)
		return err == nil && hostSettings{file}.value("backup", "to") != ""
	}
}
