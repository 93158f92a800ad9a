package main

import (
	"context"
	"os"
	"slices"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/node"
	"pillarbox/cmd/internal/supervisor"
)

// workerFlag follows "up" in the command line of a mount's worker.
const workerFlag = "worker"

// linkKey is the context key of a worker's link to its supervisor.
type linkKey struct{}

// runApp runs a command line. A worker reports its result to the supervisor, including
// errors in its flags and settings.
func runApp(ctx context.Context, app *cli.App, args []string) error {
	if len(args) < 3 || args[1] != "up" || args[2] != "--"+workerFlag {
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
	return node.Work(c.Context, opt.MountOptions, link)
}

func (o *upOptions) setWorkerArgs(c *cli.Context) {
	o.WorkerArgs = append(slices.Insert(o.args(), 1, "--"+workerFlag), "--", o.Point)
	if o.ReloadArgs = o.WorkerArgs; c.IsSet("settings") {
		o.ReloadArgs = slices.Insert(slices.Clone(os.Args[1:]), 1, "--"+workerFlag)
	}
}
