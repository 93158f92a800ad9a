package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/cmd/internal/setup"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/core/units"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/migration"
	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
)

func migrationCommand() *cli.Command {
	return &cli.Command{
		Name: "migrate", Usage: "move Maildir or dbox accounts in or out while mail servers run", ArgsUsage: "SRC DST",
		Description: "SRC is the old mail directory and DST the mount, also with --back. Each account is copied, verified, and replaced by a " +
			"symbolic link to the copy. Its IMAP and POP3 sessions on this host are ended, and its deliveries are deferred for a moment. " +
			"The old directory stays, as .pillarbox-old.NAME.TIME. After an interruption, repeat the command.\n\n" +
			"A running Dovecot is asked for its users and directories, and must open the first moved account. A run without --only ends by " +
			"saying whether the old disks can be retired, and exits with 1 while mail remains on them. With --back, it says whether this host still needs the store, " +
			"and refuses to move mail to a local disk while other hosts mount the store.",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "only", Usage: "move only the account or domain at `PATH`, such as example.org/alice or '*/Maildir'"},
			&cli.BoolFlag{Name: "back", Usage: "move the accounts from DST to SRC"},
			&cli.BoolFlag{Name: "backup", Usage: "end with this host's backup job, unless a backup has the moved mail"},
			&cli.BoolFlag{Name: "delete", Usage: "set aside the moved accounts whose links were removed from SRC, as .pillarbox-deleted.NAME.TIME"},
			&cli.StringFlag{Name: "bwlimit", Usage: "copy at most `SIZE` per second, such as 20MB; examining a file counts as 4 KiB"},
			&cli.IntFlag{Name: "workers", Value: 8, Usage: "copy `N` files in parallel"},
			kickFlag(),
			&cli.DurationFlag{Name: "settle", Value: migration.NetworkSettle, Usage: "on a shared filesystem, wait this `DURATION` before checking the old directories for late changes"},
			&cli.BoolFlag{Name: "dry-run", Usage: "check and count, and change nothing"},
			&cli.BoolFlag{Name: "force", Usage: "migrate although the checks of depth, owners, space, other hosts or mail server settings fail"},
			confFlag(),
			formatFlag(),
		},
		Action: withOperands(runMigration),
	}
}

func migrationOptions(c *cli.Context, args []string) (opt migration.Options, err error) {
	opt = migration.Options{
		Src: args[0], Dst: args[1], Only: c.StringSlice("only"), Back: c.Bool("back"), Workers: c.Int("workers"),
		Kick: c.String("kick"), Settle: c.Duration("settle"), DryRun: c.Bool("dry-run"), Force: c.Bool("force"), Delete: c.Bool("delete"),
	}
	if opt.Delete && opt.Back {
		return opt, usageError("--delete has no effect with --back; give one of them")
	}
	if c.Bool("backup") && opt.Back {
		return opt, usageError("--backup has no effect with --back; give one of them")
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
		if errors.Is(err, unix.ENOTCONN) {
			return opt, fmt.Errorf("the store has stopped; start it, and repeat the command: %w", err)
		}
		return opt, fmt.Errorf("DST must be in the store, also with --back: %w", err)
	}
	if opt.Dovecots, err = dovecot.Running(c.Context); err != nil {
		return opt, fmt.Errorf("look for a running Dovecot: %w", err)
	}
	if opt.Back {
		asAdmin := admin.Selector{Path: opt.Dst, Conf: c.String("conf"), ConfGiven: confGiven(c), Log: errorLog(c)}
		opt.OtherHosts = func(context.Context) ([]string, error) { return query(c, asAdmin, (*admin.Store).OtherMountHosts) }
		opt.Held, err = query(c, admin.Selector{Path: opt.Dst, Log: errorLog(c)}, (*admin.Store).HeldPaths)
		return opt, err
	}
	if c.Bool("backup") {
		h, err := loadHostSettings()
		if err != nil {
			return opt, err
		}
		if defaultBackupSource(c, h).from == "" || !h.covers(opt.Dst) {
			return opt, usageError("--backup: this host has no backup job for %s; add one with 'pillarbox setup --backup LOCATION'", opt.Dst)
		}
		opt.WriteBackup = setup.RunBackup
	}
	store := admin.Selector{Path: opt.Dst, Log: errorLog(c)}
	opt.NeedsBackup = func(moved bool) (bool, error) {
		return query(c, store, func(s *admin.Store, ctx context.Context) (bool, error) { return s.NeedsBackup(ctx, moved) })
	}
	opt.ReadBackup = func(ctx context.Context) error {
		h, err := loadHostSettings()
		if err != nil {
			return err
		}
		if source := defaultBackupSource(c, h); source.from != "" && h.covers(opt.Dst) {
			return restore.CheckMetadata(ctx, source.from, source.keyFile)
		}
		return nil // another host writes the backups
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
	opt.BeforeMove = func(context.Context) { warnOfBackups(c, opt) }
	r, err := migration.Run(ctx, opt)
	switch progress.close(); {
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("the migration was interrupted; repeat the command to continue: %w", err)
	case err == nil && len(r.Failures) > 0:
		err = failure(exitFailure, "%s; fix the cause, and repeat the command", plural.Count(len(r.Failures), "account has failed", "accounts have failed"))
	case err == nil && r.Retire == migration.Needed:
		err = failure(exitFailure, "mail remains on the old disks; follow the listed advice, and repeat the command")
	case err == nil && r.Unmount == migration.Needed:
		err = failure(exitFailure, "mail remains in the store; move each listed directory with --only, or remove it, and repeat the command")
	}
	if !opt.DryRun {
		adminapi.Record(c.Context, adminapi.MountOf(opt.Dst), err, audit.Migrate, migrationWords(opt, r)...)
	}
	text := migrationText(r, opt.DryRun)
	if r.BackedUp {
		text += "A new backup has the moved mail.\n"
	}
	text += retirementText(r, opt) + movedBackText(r, opt)
	return errors.Join(showText(c, r, text), err)
}

// migrationWords describes a run for the audit log. The command of --kick may have a password.
func migrationWords(opt migration.Options, r *migration.Report) []string {
	words := []string{opt.Src, opt.Dst, fmt.Sprint("accounts=", r.Moved)}
	if opt.Back {
		words = append(words, "--back")
	}
	if opt.Force {
		words = append(words, "--force")
	}
	if opt.Delete {
		words = append(words, "--delete")
	}
	for _, path := range opt.Only {
		words = append(words, "--only="+path)
	}
	return words
}

// warnOfBackups says that the moved mail leaves the backups of its old place.
func warnOfBackups(c *cli.Context, opt migration.Options) {
	text := fmt.Sprintf("backups of the store will not cover the users who move to %s; back that directory up", opt.Src)
	if !opt.Back {
		text = fmt.Sprintf("backups of %s will copy only the links of moved users, and none of their new mail", opt.Src)
		backedUp, err := query(c, admin.Selector{Path: opt.Dst, Log: errorLog(c)}, (*admin.Store).HasBackup)
		if err != nil {
			text += "; check that the store is backed up, because its status is unavailable: " + terminal.OneLine(err)
		} else if !backedUp {
			text += "; the store has no backup yet, so set up 'pillarbox backup'"
		}
	}
	_ = warn(c.App.ErrWriter, terminal.Escape(text)) // the migration does not depend on it
}

func retirementText(r *migration.Report, opt migration.Options) string {
	switch r.Retire {
	case migration.Needed:
		return "The old disks are still needed.\n"
	case migration.AfterRepointing:
		return terminal.Escape(fmt.Sprintf("Every account has moved. Keep the old disks until no mail server uses %s: point the servers at %s, and repeat the command.", opt.Src, opt.Dst)) + "\n"
	case migration.AfterBackup:
		return "Every account has moved. Keep the old disks until a backup has the moved mail: back the store up, and repeat the command.\n"
	case migration.Retirable:
		return terminal.Escape(fmt.Sprintf("The old disks can be retired, if every other mail host also uses only %s.", opt.Dst)) + "\n"
	}
	return ""
}

// movedBackText says what follows a move of all accounts out of the store.
func movedBackText(r *migration.Report, opt migration.Options) string {
	var next string
	switch r.Unmount {
	case migration.Needed:
		return "The store is still needed.\n"
	case migration.AfterRepointing:
		next = fmt.Sprintf("Keep the store mounted until no mail server uses %s: point the servers at %s, and repeat the command.", opt.Dst, opt.Src)
	case migration.Unchecked:
		next = fmt.Sprintf("Check yourself that the servers in the notes no longer use %s, and run 'pillarbox leave --force'.", opt.Dst)
	case migration.Retirable:
		next = fmt.Sprintf("No Postfix, Exim or running Dovecot of this host uses %s, so you can run 'pillarbox leave'.", opt.Dst)
	default:
		return ""
	}
	return terminal.Escape("Every account has moved back. "+next) + "\nThe trash, S3 buckets and the directories in the notes stay in the store.\n"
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
	list("remains", r.Remaining)
	list("old path", r.OldPaths)
	switch {
	case r.Accounts+r.MovedBefore == 0:
		return text
	case dryRun:
		if r.HardLinkBytes > 0 {
			text += fmt.Sprintf("note: hard links between accounts become copies, which take %s more than on the old disks; the total includes them\n", formatSize(r.HardLinkBytes))
		}
		return text + fmt.Sprintf("to move: %s, %s; moved earlier: %d\n", plural.Count(r.Accounts, "account", "accounts"), formatSize(r.Bytes), r.MovedBefore)
	}
	return text + fmt.Sprintf("moved: %s; moved earlier: %d; longest pause: %.1f s\n", plural.Count(r.Moved, "account", "accounts"), r.MovedBefore, r.LongestPause)
}
