package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/trash"
)

func trashCommand() *cli.Command {
	flags := func(more ...cli.Flag) []cli.Flag {
		return append(append([]cli.Flag{
			&cli.StringFlag{Name: "since", Usage: "select files deleted at or after `TIME`: an age such as 1h or 2d, or \"2026-03-01 14:30\""},
			&cli.StringFlag{Name: "until", Usage: "select files deleted at or before `TIME`"},
		}, more...), formatFlag())
	}
	dryRun := func() cli.Flag {
		return &cli.BoolFlag{Name: "dry-run", Usage: "show what would be done, and change nothing"}
	}
	return &cli.Command{
		Name: "trash", Usage: "list, restore and purge deleted mail, and set how long it is kept",
		Description: "PATH is a path on a mount. For ls, restore and purge, it need not exist any more.",
		Subcommands: append([]*cli.Command{
			{
				Name: "ls", Usage: "list the deleted files at or below a path", ArgsUsage: "[PATH]",
				Flags:  flags(&cli.BoolFlag{Name: "headers", Usage: "show the sender and subject of each message"}),
				Action: withTrash(listTrash),
			},
			{
				Name: "restore", Usage: "restore the deleted files and folders at or below a path", ArgsUsage: "PATH",
				Description: "Restored files keep their flags, keywords, owners and times. If no record of some flags or keywords is left, the messages return without them, and the exit code is 1. " +
					"Restored files leave the trash. Only a changed or unreadable message is replaced, and an interrupted restore can be repeated. " +
					"With --to, only the messages in that folder count as existing. A mail account that exists gets only mail and folders back; other files are listed.",
				Flags: flags(dryRun(),
					&cli.StringFlag{Name: "to", Usage: "restore only messages, into this `FOLDER` of their account or the folder at an absolute path"},
					keepFoldersFlag(), sameOwnerFlag(), withoutFlagsFlag(),
					&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm, which confirms that the user can read the mail"},
					&cli.BoolFlag{Name: "all-files", Usage: "also restore files that are not mail, such as Sieve scripts, into an account that exists"},
					&cli.BoolFlag{Name: "keep-deleted-flag", Usage: `keep the \Deleted flag that IMAP clients set before an expunge`}),
				Action: withTrash(restoreTrash),
			},
			{
				Name: "purge", Usage: "permanently remove the deleted files at or below a path", ArgsUsage: "PATH",
				Flags:  flags(dryRun(), &cli.BoolFlag{Name: "yes", Usage: "confirm this irreversible operation"}),
				Action: withTrash(purgeTrash),
			},
		}, trashRuleCommands()...),
	}
}

// withTrash is the action of a command that takes a PATH and a period.
func withTrash(run func(*cli.Context, *trash.Mount, merge.Period) error) cli.ActionFunc {
	return withOperands(func(c *cli.Context, args []string) (err error) {
		var p merge.Period
		now := time.Now()
		if p.Since, err = parseTime("since", c.String("since"), now); err != nil {
			return err
		}
		if p.Until, err = parseTime("until", c.String("until"), now); err != nil {
			return err
		}
		if !p.Until.IsZero() && p.Until.Before(p.Since) {
			return usageError("--until %s is before --since %s", formatTime(p.Until), formatTime(p.Since))
		}
		m, err := admin.OpenTrash(args[0])
		if err != nil {
			return err
		}
		defer m.Close()
		defer interruptible(c)()
		return run(c, m, p)
	})
}

func listTrash(c *cli.Context, m *trash.Mount, p merge.Period) error {
	items, err := m.List(c.Context, p, c.Bool("headers"))
	if err != nil && len(items) == 0 {
		return err
	}
	return cmp.Or(show(c, items, func(w io.Writer) error {
		t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		last := "NAME"
		if c.Bool("headers") {
			last = "FROM\tSUBJECT"
		}
		_, _ = fmt.Fprintln(t, "DELETED\tSIZE\tFOLDER\t"+last)
		for _, it := range items {
			switch last = terminal.Quote(it.Name); {
			case it.Error != "":
				last = "-\t" + last + ": " + terminal.Escape(it.Error)
			case it.From+it.Subject != "":
				last = terminal.Escape(it.From) + "\t" + terminal.Escape(it.Subject)
			case c.Bool("headers"):
				last = "-\t" + last
			}
			last += when(it.Overwritten, " (overwritten)")
			_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", it.Deleted.Format(time.DateTime), humanize.IBytes(it.Size), folderCell(it.Folder), last)
		}
		return t.Flush()
	}), err)
}

// folderCell shows a path with the folder names that the user sees. The restores accept that spelling too.
func folderCell(dir string) string {
	levels := strings.Split(dir, "/")
	for i, level := range levels {
		if decoded, ok := maildir.DecodeName(level); ok {
			levels[i] = decoded
		}
	}
	return terminal.Quote(strings.Join(levels, "/"))
}

func restoreTrash(c *cli.Context, m *trash.Mount, p merge.Period) error {
	to, err := targetFolder(c)
	if err != nil {
		return err
	}
	bar := startProgress(c.App.ErrWriter, "restoring")
	opt := merge.RestoreOptions{
		Period: p, To: to, KeepDeleted: c.Bool("keep-deleted-flag"), AllFiles: c.Bool("all-files"), SameOwner: c.Bool("same-owner"),
		WithoutFlags: c.Bool("without-flags"), DryRun: c.Bool("dry-run"), DovecotConf: c.String("dovecot-conf"),
		Progress: func(done, total int64) { bar.show("restoring", done, total) },
		Waiting:  warnOfLock(c),
	}
	r, err := m.Restore(c.Context, opt)
	bar.close()
	if err != nil && !lostOnlyFlags(err) {
		if len(r.Restored) > 0 && !opt.DryRun {
			return fmt.Errorf("the restore stopped; repeat the command to continue (files restored: %d): %w", len(r.Restored), err)
		}
		return err
	}
	if err := show(c, r, func(w io.Writer) error { return writeRestored(w, r, opt.DryRun) }); err != nil {
		return err
	}
	if len(r.Failed) > 0 {
		return failure(exitFailure, "some files could not be restored; those that were not copied are still in the trash (failed: %d)", len(r.Failed))
	}
	return withFlagsAdvice(err)
}

func lostOnlyFlags(err error) bool {
	_, is := errors.AsType[merge.LostFlagsError](err)
	return is
}

// withFlagsAdvice names the option that accepts a merge.LostFlagsError.
func withFlagsAdvice(err error) error {
	if lostOnlyFlags(err) {
		return failure(exitFailure, "%v; --without-flags accepts that", err)
	}
	return err
}

func withoutFlagsFlag() cli.Flag {
	return &cli.BoolFlag{Name: "without-flags", Usage: "accept that messages return without the flags or keywords of which no record is left"}
}

func keepFoldersFlag() cli.Flag {
	return &cli.BoolFlag{Name: "keep-folders", Usage: "recreate the messages' own folders below the folder of --to"}
}

func sameOwnerFlag() cli.Flag {
	return &cli.BoolFlag{Name: "same-owner", Usage: "confirm that each selected account that was created again still belongs to the same person"}
}

// targetFolder reads --to and --keep-folders.
func targetFolder(c *cli.Context) (folder merge.Folder, err error) {
	if c.IsSet("to") {
		folder, err = merge.ParseFolder(c.String("to"))
	}
	if err == nil && c.Bool("keep-folders") {
		return folder.WithTree()
	}
	return folder, err
}

const maxSkippedLines = 10

func writeMoreSkipped(w io.Writer, total int) {
	if total > maxSkippedLines {
		_, _ = fmt.Fprintf(w, "skipped %d more; --format json lists them all\n", total-maxSkippedLines)
	}
}

// writeReplaced names the bad copies that a restore has removed.
func writeReplaced(w io.Writer, paths []string, dryRun bool) {
	verb := "replaced"
	if dryRun {
		verb = "would replace"
	}
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
	for _, path := range paths[:min(len(paths), maxSkippedLines)] {
		_, _ = fmt.Fprintf(w, "%s %s: it is changed or unreadable\n", verb, terminal.Quote(path))
	}
	if len(paths) > maxSkippedLines {
		_, _ = fmt.Fprintf(w, "%s %d more; --format json lists them all\n", verb, len(paths)-maxSkippedLines)
	}
}

func writeRestored(w io.Writer, r merge.Restored, dryRun bool) error {
	var size uint64
	var replaced []string
	verb, messages := "restored", 0
	for _, it := range r.Restored {
		if replaced = append(replaced, it.Replaced); it.IsMessage() {
			messages++
		}
		if size += it.Size; dryRun {
			_, _ = fmt.Fprintf(w, "would restore %s\n", terminal.Quote(it.Path))
		}
	}
	if writeReplaced(w, replaced, dryRun); dryRun {
		verb = "to restore"
	}
	for _, it := range r.Existing[:min(len(r.Existing), maxSkippedLines)] {
		_, _ = fmt.Fprintf(w, "skipped %s: it exists, here or in another folder\n", terminal.Quote(it.Path))
	}
	writeMoreSkipped(w, len(r.Existing))
	for _, it := range r.Failed {
		_, _ = fmt.Fprintf(w, "failed %s: %s\n", terminal.Quote(it.Path), terminal.Escape(it.Error))
	}
	for _, it := range r.Other {
		_, _ = fmt.Fprintf(w, "left %s in the trash: it is not mail\n", terminal.Quote(it.Path))
	}
	if len(r.Other) > 0 {
		_, _ = fmt.Fprintln(w, "note: other files can redirect mail or damage a database; to restore them, give a file's path or add --all-files")
	}
	if messages > 0 && messages < len(r.Restored) {
		_, _ = fmt.Fprintln(w, "note: the files include", plural.Count(messages, "message", "messages"))
	}
	for _, note := range r.Notes {
		_, _ = fmt.Fprintln(w, "note:", note)
	}
	_, err := fmt.Fprintf(w, "files %s: %d (%s); directories: %d; skipped: %d\n", verb, len(r.Restored), humanize.IBytes(size), r.Directories, len(r.Existing))
	return err
}

func purgeTrash(c *cli.Context, m *trash.Mount, p merge.Period) error {
	dryRun := c.Bool("dry-run") || !c.Bool("yes")
	purged, err := m.Purge(c.Context, p, dryRun)
	if err != nil {
		return err
	}
	amount := fmt.Sprintf("%d (%s)", purged.Files, humanize.IBytes(purged.Bytes))
	loss := fmt.Errorf("this permanently removes the deleted files at %s: %s", terminal.Quote(m.Path), amount)
	if err := discard.PurgeTrash.Check(loss, c.Bool("yes") || c.Bool("dry-run")); err != nil {
		return err
	}
	verb := "purged"
	if dryRun {
		verb = "to purge"
	}
	return showf(c, purged, "files %s: %s\n", verb, amount)
}

func warnOfLock(c *cli.Context) func(account string) {
	return func(account string) {
		warningLog(c).Warn("waiting for another restore of this account", "account", account)
	}
}
