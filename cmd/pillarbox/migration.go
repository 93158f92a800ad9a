package main

import (
	"cmp"
	"errors"
	"fmt"
	"os/signal"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/migration"
	"pillarbox/internal/mountpoint"
	"pillarbox/internal/plural"
	"pillarbox/internal/terminal"
	"pillarbox/internal/units"
)

func migrationCommand() *cli.Command {
	return &cli.Command{
		Name: "migrate", Usage: "move Maildir or dbox accounts into the store, or back, while mail servers run", ArgsUsage: "SRC DST",
		Description: "SRC is the old mail directory and DST the mount, also with --back. Each account is copied, verified, and replaced by a " +
			"symbolic link to the copy. Its IMAP and POP3 sessions on this host are ended, and its deliveries are deferred for a moment. " +
			"The old directory stays, as .pillarbox-old.NAME.TIME. After an interruption, repeat the command.",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "only", Usage: "move only the account or domain at `PATH`, such as example.org/alice"},
			&cli.BoolFlag{Name: "back", Usage: "move the accounts from DST to SRC"},
			&cli.StringFlag{Name: "bwlimit", Usage: "copy at most `SIZE` per second, such as 20MB; examining a file counts as 4 KiB"},
			&cli.IntFlag{Name: "workers", Value: 8, Usage: "copy `N` files in parallel"},
			&cli.StringFlag{Name: "kick", Usage: "shell `COMMAND` that ends a user's sessions on other hosts; $1 is user@domain, and $2 the account's path"},
			&cli.DurationFlag{Name: "settle", Value: migration.NetworkSettle, Usage: "on a shared filesystem, wait this `DURATION` before checking the old directories for late changes"},
			&cli.BoolFlag{Name: "dry-run", Usage: "check and count, and change nothing"},
			&cli.BoolFlag{Name: "force", Usage: "migrate although the checks of depth, owners, space or mail server settings fail"},
			formatFlag(),
		},
		Action: withOperands(runMigration),
	}
}

func migrationOptions(c *cli.Context, args []string) (opt migration.Options, err error) {
	opt = migration.Options{
		Src: args[0], Dst: args[1], Only: c.StringSlice("only"), Back: c.Bool("back"), Workers: c.Int("workers"),
		Kick: c.String("kick"), Settle: c.Duration("settle"), DryRun: c.Bool("dry-run"), Force: c.Bool("force"),
	}
	if c.IsSet("bwlimit") {
		if opt.Rate, err = units.ParseSize(c.String("bwlimit")); err != nil || opt.Rate < 100_000 {
			return opt, usageError("--bwlimit %q: must be a size of at least 100kB, such as 20MB", c.String("bwlimit"))
		}
	}
	if opt.Workers < 1 || opt.Workers > 1024 {
		return opt, usageError("--workers %d: must be 1 to 1024", opt.Workers)
	}
	if err := cmp.Or(mountpoint.ResolveIfSet(&opt.Src), mountpoint.ResolveIfSet(&opt.Dst)); err != nil {
		return opt, err
	}
	if opt.Store, err = admin.ImportTarget(c.Context, opt.Dst); err != nil {
		return opt, fmt.Errorf("DST must be in the store, also with --back: %w", err)
	}
	if opt.Back {
		opt.Held, err = query(c, admin.Selector{Path: opt.Dst, Log: errorLog(c)}, (*admin.Store).HeldPaths)
	}
	return opt, err
}

func runMigration(c *cli.Context, args []string) error {
	opt, err := migrationOptions(c, args)
	if err != nil {
		return err
	}
	// Every signal only cancels, so that no account stays closed.
	ctx, stop := signal.NotifyContext(c.Context, unix.SIGINT, unix.SIGTERM, unix.SIGHUP)
	defer stop()
	progress := startProgress(c.App.ErrWriter, "checking")
	opt.Progress = progress.show
	r, err := migration.Run(ctx, opt)
	switch progress.close(); {
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("the migration was interrupted; repeat the command to continue: %w", err)
	case err == nil && len(r.Failures) > 0:
		err = failure(exitFailure, "%s; fix the cause, and repeat the command", plural.Count(len(r.Failures), "account has failed", "accounts have failed"))
	}
	return errors.Join(showText(c, r, migrationText(r, opt.DryRun)), err)
}

func migrationText(r *migration.Report, dryRun bool) (text string) {
	list := func(kind string, lines []string) {
		for _, line := range lines {
			text += kind + ": " + terminal.Escape(line) + "\n"
		}
	}
	list("note", r.Notices)
	list("obstacle", r.Obstacles)
	list("failed", r.Failures)
	switch {
	case r.Accounts+r.MovedBefore == 0:
		return text
	case dryRun:
		return text + fmt.Sprintf("to move: %s, %s; moved earlier: %d\n", plural.Count(r.Accounts, "account", "accounts"), formatSize(r.Bytes), r.MovedBefore)
	}
	return text + fmt.Sprintf("moved: %s; moved earlier: %d; longest pause: %.1f s\n", plural.Count(r.Moved, "account", "accounts"), r.MovedBefore, r.LongestPause)
}
