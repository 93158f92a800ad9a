package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	rewind "pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/offsite/restore"
)

func rollbackCommand() *cli.Command {
	return &cli.Command{
		Name: "rollback", Usage: "put accounts back to an earlier time, and keep the mail that has arrived since", ArgsUsage: "PATH...",
		Description: "Each PATH is an account or a domain on one mount. The command returns deleted and overwritten mail, and reverts folders, flags, " +
			"owners, modes, Sieve scripts, .forward files and ACLs, while the mail server runs. It uses the latest backup that is not after TIME, and the trash. " +
			"It shows its plan, asks, and writes a backup before and after its changes. It ends each account's sessions on this host first. You can repeat it.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "at", Usage: "the `TIME` to return to, such as \"2026-03-01 14:00\" (local time) or 90min (ago)"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only show the plan"},
			&cli.BoolFlag{Name: "yes", Usage: "do not show the plan or ask for confirmation"},
			&cli.BoolFlag{Name: "keep-settings", Usage: "leave owners, modes, Sieve scripts, .forward files and ACLs as they are now"},
			kickFlag(),
			sameOwnerFlag(), withoutFlagsFlag(),
			&cli.StringFlag{Name: "from", Usage: "`LOCATION` of the backups, or the pool configuration file of shipped history (default: that of the last backup)"},
			&cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys"},
			&cli.StringSliceFlag{Name: "pool", Usage: "in a cluster: external pool and its credentials file, as `NAME=FILE`; repeat for each one"},
			&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm"},
			formatFlag(),
		},
		Before: func(c *cli.Context) error { return cmp.Or(needs("at")(c), needsBackups(c)) },
		Action: withOperands(runRollback),
	}
}

// rolledBack is the outcome of a rollback, or its plan.
type rolledBack struct {
	Reached time.Time         `json:"reached"`
	Backup  time.Time         `json:"backup,omitzero"` // of the state before the rollback
	After   time.Time         `json:"backup_after,omitzero"`
	Paths   []*restore.Merged `json:"paths"`

	stopped bool
}

func (r rolledBack) hasFailed() bool {
	return r.stopped || slices.ContainsFunc(r.Paths, func(m *restore.Merged) bool { return len(m.Failed) > 0 })
}

func runRollback(c *cli.Context, paths []string) error {
	opt, err := restoreOptions(c)
	if err != nil {
		return err
	}
	var mounts []*trash.Mount
	for _, path := range paths {
		m, err := admin.OpenTrash(path)
		if err != nil {
			return err
		}
		defer m.Close()
		if mounts = append(mounts, m); m.Root() != mounts[0].Root() {
			return usageError("%s and %s are on different mounts", terminal.Quote(paths[0]), terminal.Quote(path))
		}
	}
	if opt.Erasures, err = admin.Erasures(c.Context, mounts[0].Path); err != nil {
		return err
	}
	defer interruptible(c)()
	if c.Bool("dry-run") || !c.Bool("yes") {
		if proceed, err := confirmRollback(c, opt, mounts); err != nil || !proceed {
			return err
		}
	}
	if err := checkRollback(c, opt, mounts); err != nil {
		return err
	}
	return withRollbackBackups(c, mounts[0].Root(), func(backups *rollbackBackups) error { return rollBackBetween(c, opt, mounts, backups) })
}

// checkRollback fails if the rollback would refuse every account, so that it writes no backup either.
func checkRollback(c *cli.Context, opt restore.Options, mounts []*trash.Mount) error {
	progress := restoreProgress(c, &opt)
	defer progress.close()
	refusals := rolledBack{}
	for _, m := range mounts {
		opt.Merge = rollbackTarget(c, m, true)
		refused, r, err := restore.IsRefused(c.Context, opt)
		if !refused {
			return nil
		} else if err != nil && (len(mounts) == 1 || c.Err() != nil) {
			return err
		}
		reasons := &restore.Merged{}
		if r.Merged != nil {
			reasons.Failed = r.Merged.Failed
		}
		if err != nil {
			reasons.Failed = append(reasons.Failed, restore.File{Path: m.Path, Error: terminal.OneLine(err)})
		}
		refusals.Paths = append(refusals.Paths, reasons)
		if !r.AsOf.IsZero() {
			refusals.Reached = r.AsOf
		}
	}
	progress.close()
	return errors.Join(failure(exitFailure, "nothing has changed, because the rollback has refused every account"), showText(c, refusals, refusals.text(false)))
}

// rollBackBetween writes a backup first. It writes another at the end, because a restore chooses the newest.
func rollBackBetween(c *cli.Context, opt restore.Options, mounts []*trash.Mount, backups *rollbackBackups) error {
	before, err := backups.write(c, true)
	if err != nil {
		return fmt.Errorf("nothing has changed, because the backup of the present state has failed: %w", err)
	}
	r, err := rollBack(c, opt, mounts, before)
	r.Backup, r.stopped = before, err != nil
	if err != nil && c.Err() != nil {
		err = fmt.Errorf("the rollback was interrupted; to continue, repeat it with --at %s: %w", opt.At.UTC().Format(time.RFC3339Nano), c.Err())
		return errors.Join(err, showText(c, r, r.text(false)))
	}
	if len(r.Paths) > 0 && !backups.store.SingleNode() && c.String("kick") == "" {
		r.Paths[0].Notes = append(r.Paths[0].Notes, "if other hosts serve this mail, their sessions were not ended; end those of an intruder with --kick")
	}
	var unsaved error
	if r.After, unsaved = backups.write(c, false); unsaved != nil {
		unsaved = failure(exitFailure, "the newest backup still has the damage, and a restore would choose it; run 'pillarbox backup': %s", terminal.OneLine(unsaved))
	}
	return errors.Join(unsaved, cmp.Or(err, r.incomplete()), showText(c, r, r.text(false)))
}

func rollbackTarget(c *cli.Context, m *trash.Mount, dryRun bool) *restore.MergeTarget {
	return &restore.MergeTarget{
		Mount: m.Mount, SameOwner: c.Bool("same-owner"), WithoutFlags: c.Bool("without-flags"), DryRun: dryRun, DovecotConf: c.String("dovecot-conf"),
		Rollback: &restore.Rollback{KeepSettings: c.Bool("keep-settings"), Kick: c.String("kick")},
	}
}

func confirmRollback(c *cli.Context, opt restore.Options, mounts []*trash.Mount) (proceed bool, _ error) {
	plan, err := rollBack(c, opt, mounts, time.Time{})
	switch {
	case err != nil:
		return false, err
	case c.Bool("dry-run"):
		return false, errors.Join(plan.incomplete(), showText(c, plan, plan.text(true)))
	}
	if _, _ = io.WriteString(c.App.ErrWriter, plan.text(true)); attended(c) {
		return true, askYesNo(c.App.ErrWriter, "Roll back?")
	}
	return false, discard.Rollback.Check(errors.New("this also reverts the changes that the users have made since"), false)
}

// rollBack takes the time of the backup that has the present state. Without one, it is a dry run.
func rollBack(c *cli.Context, opt restore.Options, mounts []*trash.Mount, saved time.Time) (all rolledBack, _ error) {
	dryRun := saved.IsZero()
	progress := restoreProgress(c, &opt)
	defer progress.close()
	for i, m := range mounts {
		opt.Merge = rollbackTarget(c, m, dryRun)
		opt.Merge.Repeats, opt.Merge.OwnBackup = i > 0 || !dryRun && !c.Bool("yes"), saved
		r, err := restore.Run(c.Context, opt)
		if r.Merged == nil && (dryRun || len(mounts) == 1 || c.Err() != nil) {
			return all, err
		} else if r.Merged == nil {
			r.Merged = &restore.Merged{}
		}
		if all.Paths = append(all.Paths, r.Merged); !r.AsOf.IsZero() {
			all.Reached = r.AsOf
		}
		if err != nil && (len(mounts) == 1 || c.Err() != nil) {
			return all, err
		} else if err = cmp.Or(err, rebuiltError(opt, r)); err != nil { // the other paths do not depend on it
			r.Merged.Failed = append(r.Merged.Failed, restore.File{Path: m.Path, Error: terminal.OneLine(err)})
		}
	}
	restore.NameForeignMail(all.Paths)
	return all, nil
}

func (r rolledBack) count(action rewind.Action) (n int) {
	for _, m := range r.Paths {
		for _, change := range m.Changes {
			if change.Action == action {
				n++
			}
		}
	}
	return n
}

func (r rolledBack) incomplete() error {
	if r.hasFailed() {
		return failure(exitFailure, "the rollback is incomplete; fix the causes of the failures, and repeat the command")
	}
	if n := r.count(rewind.Overwritten); n > 0 {
		return failure(exitDamaged, "%s after that time, and overwritten; only a backup from between that time and the damage can have the text, see 'pillarbox backup ls PATH'",
			plural.Count(n, "message was delivered", "messages were delivered"))
	}
	if n := r.count(rewind.Doubtful); n > 0 {
		return failure(exitDamaged, "%s have had mail that was delivered after that time; only a backup from between that time and the damage can have it, see 'pillarbox backup ls --dbox PATH'",
			plural.Count(n, "damaged or missing mdbox file may", "damaged or missing mdbox files may"))
	}
	if r.count(rewind.Unverified) > 0 {
		return failure(exitDamaged, "the rollback has ended, but cannot verify everything; check the lines that begin with 'cannot verify'")
	}
	for _, m := range r.Paths {
		if m.FlagsErr != nil {
			return withFlagsAdvice(m.FlagsErr)
		}
	}
	return nil
}

// keptText describes a newer message. Verb chooses the tense.
func keptText(c rewind.Change, verb func(present, past string) string) string {
	message := terminal.Quote(c.Path) + when(c.UID != "", ", UID "+c.UID) + when(c.GUID != "", ", GUID "+terminal.Escape(c.GUID))
	if c.Returned {
		return verb("return", "returned") + " the newer message " + message
	}
	return verb("keep", "kept") + when(c.NewPath, " a newer message as") + " " + message
}

func (r rolledBack) text(dryRun bool) string {
	if len(r.Paths) == 0 {
		return ""
	}
	verb := func(present, past string) string {
		return map[bool]string{true: "would " + present, false: past}[dryRun]
	}
	var text strings.Builder
	if !r.Backup.IsZero() {
		fmt.Fprintf(&text, "saved the present state in the backup of %s\n", formatTime(r.Backup))
	}
	returned := 0
	for _, m := range r.Paths {
		returned += len(m.Messages)
		for _, a := range m.Accounts {
			fmt.Fprintf(&text, "%s the whole account %s\n", verb("restore", "restored"), terminal.Quote(a.Path))
		}
		for _, change := range m.Changes {
			switch path := terminal.Quote(change.Path); change.Action {
			case rewind.Renamed:
				fmt.Fprintf(&text, "%s %s to %s\n", verb("rename", "renamed"), path, terminal.Quote(change.To))
			case rewind.Repaired:
				if fmt.Fprintln(&text, verb("repair", "repaired"), path); maildir.IsMessagePath(change.Path) {
					returned++
				}
			case rewind.Doubtful:
				fmt.Fprintln(&text, "no earlier copy of any newer mail in the damaged or missing", path)
			case rewind.Reverted:
				fmt.Fprintln(&text, verb("revert", "reverted"), path)
			case rewind.Owned:
				fmt.Fprintln(&text, verb("revert", "reverted"), "owners and modes at", path)
			case rewind.Shared:
				fmt.Fprintln(&text, "shared, so not rolled back, although the user may change it:", path)
			case rewind.Removed:
				fmt.Fprintln(&text, verb("remove", "removed"), path)
			case rewind.Kept:
				fmt.Fprintln(&text, keptText(change, verb))
			case rewind.Unverified:
				fmt.Fprintf(&text, "cannot verify %s: %s\n", path+when(change.UID != "", ", UID "+change.UID), terminal.Escape(change.Error))
			case rewind.Left:
				fmt.Fprintln(&text, "not mail, so not reverted:", path)
			case rewind.Overwritten:
				fmt.Fprintln(&text, "no earlier copy of the overwritten", path+when(change.UID != "", ", UID "+change.UID))
			}
		}
		for _, f := range m.Failed {
			fmt.Fprintf(&text, "failed %s: %s\n", terminal.Quote(f.Path), terminal.Escape(f.Error))
		}
		for _, note := range m.Notes {
			fmt.Fprintln(&text, "note:", note)
		}
	}
	if !r.After.IsZero() {
		fmt.Fprintf(&text, "saved the result in the backup of %s\n", formatTime(r.After))
	}
	outcome := verb("roll back to", "rolled back to")
	if r.hasFailed() {
		outcome = verb("not reach", "did not reach")
	}
	state := "the state of " + formatTime(r.Reached)
	if r.Reached.IsZero() { // no account has got that far
		state = "the earlier state"
	}
	fmt.Fprintf(&text, "%s %s\nmessages returned: %d, moved back: %d, flags reverted: %d, newer and kept: %d\n",
		outcome, state, returned, r.count(rewind.Moved), r.count(rewind.Flagged), r.count(rewind.Kept))
	return text.String()
}
