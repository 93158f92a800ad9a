package main

import (
	"fmt"
	"log/slog"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/shipping"
)

func rebuildCommand() *cli.Command {
	return &cli.Command{
		Name: "rebuild", Usage: "restore a single-node store from an external pool", ArgsUsage: " ",
		Description: "DIR must be empty or hold an interrupted rebuild, which then restarts from the beginning. Afterwards, run " +
			"'pillarbox up' with the usual options. The rebuild fences the old host: it stops if it is running and cannot " +
			"serve the store again.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "from", Usage: "pool configuration `FILE`, as passed to --pool"},
			&cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys"},
			&cli.StringFlag{Name: "data", Usage: "data `DIR` to create"},
			&cli.BoolFlag{Name: "dry-run", Usage: "read all shipped data and report whether a rebuild would succeed, without fencing the old host (instead of --data)"},
		},
		Before: needs("from", "key-file"),
		Action: func(c *cli.Context) error {
			if _, err := operands(c); err != nil {
				return err
			}
			if c.Bool("dry-run") == (c.String("data") != "") {
				return usageError("rebuild needs --data DIR, or --dry-run")
			}
			return runRebuild(c)
		},
	}
}

func runRebuild(c *cli.Context) error {
	activity := "fetching"
	if c.Bool("dry-run") {
		activity = "reading"
	}
	bar := newBar(activity)
	opt := shipping.RebuildOptions{
		PoolFile: c.String("from"), KeyFile: c.String("key-file"), Dir: c.String("data"),
		Progress: func(done, total int64) { bar.show(activity, done, total) },
		Log:      slog.New(slog.NewTextHandler(c.App.ErrWriter, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	if err := resolve(&opt.Dir); err != nil {
		return err
	}
	r, err := shipping.Rebuild(c.Context, opt)
	bar.close()
	switch size := humanize.IBytes(uint64(r.Bytes)); {
	case err != nil:
	case opt.Dir == "":
		_, err = fmt.Fprintf(c.App.Writer, "store %s of host %s: the shipped data is complete, %s\n", r.FSID, r.Host, size)
	default:
		_, err = fmt.Fprintf(c.App.Writer, "rebuilt store %s in %s: %s of metadata and small bodies; large ones stay in the pool.\nStart it with: pillarbox up --data %s --key-file %s --pool %s=%s ... MOUNTPOINT\n",
			r.FSID, opt.Dir, size, shellQuote(opt.Dir), shellQuote(opt.KeyFile), r.Pool, shellQuote(opt.PoolFile))
	}
	return err
}
