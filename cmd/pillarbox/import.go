package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"

	"github.com/dustin/go-humanize"
	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/migrate/mailimport"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
)

// exitMismatch is import's own: the copy is not what the source is.
const exitMismatch = 3

func importCommand() *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "import Maildirs, mbox files and .eml files",
		ArgsUsage: "SRC DST",
		Description: "Copies SRC into the directory DST, then verifies the copy. SRC is a Maildir, an mbox file, an .eml file, or a directory tree " +
			"that contains them, such as an export of Outlook, Gmail or Thunderbird. If DST is in one user's account, the command asks " +
			"Dovecot how it stores mail. It writes a plain Maildir itself, gives the mail to doveadm for any other format, and then has Dovecot read it. Messages that the user already has are not copied. To resume an interrupted import, run the same command again.\n\nExit codes: 0 success, 1 " +
			"failure, 2 usage error, 3 verification found differences.",
		Flags: []cli.Flag{
			&cli.IntFlag{Name: "workers", Value: 8, Usage: "copy `N` files in parallel"},
			&cli.StringFlag{Name: "mbox", Value: string(mailimport.Folders), Usage: "`LAYOUT` of mbox files: folders (one Maildir++ per user), account (SRC is one user's) or maildirs (one Maildir each, for a spool)"},
			&cli.BoolFlag{Name: "no-convert", Usage: "copy the tree as it is, as for a restore: convert no mbox, and repair no Maildir"},
			&cli.BoolFlag{Name: "delete", Usage: "remove files that an earlier run imported and SRC no longer has; other files in DST stay, but a copy of a message of SRC moves to its folder"},
			&cli.BoolFlag{Name: "no-verify", Usage: "skip the final verification"},
			&cli.BoolFlag{Name: "verify-all", Usage: "also compare the unchanged files that an earlier run has verified"},
			&cli.BoolFlag{Name: "dry-run", Usage: "show the formats, folders and message counts, and change nothing; exit with 1 if the import would be refused"},
			&cli.BoolFlag{Name: "force", Usage: "import although several users may end up in one account or one Maildir, the mail would be invisible or fill a quota, or a symbolic link leads out of a user's mail"},
			&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm, which describes the user's mailbox and confirms the mail"},
			&cli.StringFlag{Name: "state", Usage: "the journal `FILE` (default: one for SRC and DST in $XDG_STATE_HOME/pillarbox or ~/.local/state/pillarbox)"},
			&cli.StringFlag{Name: "format", Value: "text", Usage: "output `FORMAT`: text or json"},
		},
		Action: withOperands(runImport),
	}
}

func runImport(c *cli.Context, args []string) error {
	format := c.String("format")
	if format != "text" && format != "json" {
		return usageError("import: --format %q: must be text or json", format)
	}
	o := mailimport.Defaults(args[0], args[1])
	o.Workers, o.Mbox, o.State = c.Int("workers"), mailimport.Layout(c.String("mbox")), c.String("state")
	o.NoVerify, o.DryRun, o.Delete = c.Bool("no-verify"), c.Bool("dry-run"), c.Bool("delete")
	o.Refuse, o.Dovecot = !c.Bool("force"), &doveadm.Server{Conf: c.String("dovecot-conf")}
	if o.NoConvert = c.Bool("no-convert"); o.NoConvert && c.IsSet("mbox") {
		return usageError("import: --mbox has no effect with --no-convert; give one of them")
	}
	if err := o.Validate(); err != nil {
		return usageError("import: %w", err)
	}
	if !isOnMount(o.Dst) {
		fmt.Fprintf(c.App.ErrWriter, "note: %s is not on a Pillarbox mount; the mail will not be stored in Pillarbox\n", terminal.Quote(o.Dst))
	} else if store, err := admin.ImportTarget(c.Context, o.Dst); err != nil {
		fmt.Fprintf(c.App.ErrWriter, "note: cannot check the store's depth: %s\n", terminal.Escape(err.Error()))
	} else {
		o.Store = store
	}
	if o.VerifyAll = c.Bool("verify-all"); !o.DryRun && format == "text" {
		o.Warn = func(n mailimport.Notice) {
			fmt.Fprintf(c.App.ErrWriter, "warning: %s: %s\n", terminal.Quote(n.Path), n.Reason)
		}
	}
	ctx, stop := signal.NotifyContext(c.Context, os.Interrupt, unix.SIGTERM, unix.SIGHUP)
	defer stop()
	bar := newBar("import")
	o.Progress, o.Waiting, o.Log = bar.show, warnOfLock(c), warningLog(c)
	rep, err := mailimport.Run(ctx, o)
	bar.close()
	if !o.DryRun {
		adminapi.Record(ctx, adminapi.MountOf(o.Dst), err, audit.Import, importWords(c, &o)...)
	}
	if rep != nil && (err == nil || errors.Is(err, mailimport.ErrWouldRefuse) || format == "json" || rep.Copied+rep.Present+rep.Failed+rep.Mismatches > 0) {
		if e := printImport(c.App.Writer, format, rep, &o); e != nil {
			return errors.Join(err, e)
		}
	}
	return importVerdict(ctx, err, rep)
}

// isOnMount takes a path that need not exist.
func isOnMount(path string) bool {
	_, err := mountpoint.Of(path)
	return err == nil || mountpoint.RequireMounted(path) == nil || mountpoint.RequireMounted(filepath.Dir(path)) == nil
}

// importWords describes an import for the audit log.
func importWords(c *cli.Context, o *mailimport.Options) []string {
	words := []string{o.Src, o.Dst}
	for _, flag := range []string{"delete", "force", "no-convert"} {
		if c.Bool(flag) {
			words = append(words, "--"+flag)
		}
	}
	return words
}

func importVerdict(ctx context.Context, err error, rep *mailimport.Report) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, mailimport.ErrMismatch):
		return failure(exitMismatch, "import: %w: %s", err, plural.Count(rep.Mismatches, "difference", "differences"))
	case errors.Is(err, mailimport.ErrFailed):
		return failure(exitFailure, "import: %w: %s; remove the cause, then run the same command again to resume", err, plural.Count(rep.Failed, "error", "errors"))
	case ctx.Err() != nil:
		return failure(exitFailure, "import was interrupted; run the same command again to resume")
	}
	return failure(exitFailure, "import: %w", err)
}

func printImport(w io.Writer, format string, rep *mailimport.Report, o *mailimport.Options) error {
	if format == "json" {
		return writeJSON(w, rep)
	}
	line := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	if err := writeImportDetails(w, rep, o.DryRun); err != nil {
		return err
	}
	line("found: %s, %s, %s, %s, %s in %s, %s",
		plural.Count(rep.Directories, "directory", "directories"), plural.Count(rep.Files, "file", "files"), plural.Count(rep.HardLinks, "hard link", "hard links"), plural.Count(rep.Symlinks, "symlink", "symlinks"), plural.Count(rep.Messages, "message", "messages"), plural.Count(rep.Mboxes, "mbox file", "mbox files"), humanize.IBytes(uint64(rep.Bytes)))
	if rep.EmlFiles > 0 {
		line("found: %s", plural.Count(rep.EmlFiles, "message in an .eml file", "messages in .eml files"))
	}
	if rep.ThroughDoveadm != "" {
		line("through doveadm, because Dovecot has the setting %s", terminal.Escape(rep.ThroughDoveadm))
	}
	if rep.Twins > 0 {
		line("in the destination under other names, and not copied: %s", plural.Count(rep.Twins, "message", "messages"))
	}
	if rep.Moved > 0 {
		line("in the destination under other names, to get the folder and flags that the source has: %s", plural.Count(rep.Moved, "message", "messages"))
	}
	if rep.SplitBytes > 0 {
		line("hard links across accounts need %s more as copies, so %s in all", humanize.IBytes(uint64(rep.SplitBytes)), humanize.IBytes(uint64(rep.Bytes+rep.SplitBytes)))
	}
	if rep.LocksLeft+rep.Special+rep.Internal > 0 {
		line("skipped: %s, %s, %s in mbox files", plural.Count(rep.LocksLeft, "lock file", "lock files"), plural.Count(rep.Special, "socket, pipe or device", "sockets, pipes and devices"), plural.Count(rep.Internal, "mail reader pseudo-message", "mail reader pseudo-messages"))
	}
	if !o.DryRun {
		line("copied: %d, already present: %d, failed: %d", rep.Copied, rep.Present, rep.Failed)
		if !o.NoVerify && rep.Failed == 0 {
			line("compared: %d, different: %d", rep.Verified, rep.Mismatches)
		}
	}
	if rep.Confirmed+rep.Hidden > 0 {
		line("shown by Dovecot: %d, not shown: %d", rep.Confirmed, rep.Hidden)
	}
	if rep.Unconfirmed != "" {
		line("note: %s", terminal.Escape(rep.Unconfirmed))
	}
	if rep.Gone > 0 {
		line("%s copied by an earlier run and %s been deleted since; remove %s to have %s copied again", plural.Count(rep.Gone, "was", "were"), plural.Word(rep.Gone, "has", "have"), terminal.Quote(rep.Journal), plural.Word(rep.Gone, "it", "them"))
	}
	if rep.Extra > 0 {
		line("imported earlier but no longer in the source: %d; remove them with --delete", rep.Extra)
	}
	if rep.Deleted > 0 && !o.DryRun {
		line("deleted: %d", rep.Deleted)
	}
	if rep.Renamed > 0 {
		line("messages whose names get their colon back: %d", rep.Renamed)
	}
	if rep.SplitLinks > 0 {
		line("%s accounts", plural.Count(rep.SplitLinks, "hard link became a copy because it spans", "hard links became copies because they span"))
	}
	for _, name := range slices.Sorted(maps.Keys(rep.Refused)) {
		line("the destination does not accept the attribute %s: skipped on %s", terminal.Quote(name), plural.Count(rep.Refused[name], "entry", "entries"))
	}
	for _, e := range rep.Errors {
		line("  %s", terminal.Escape(e))
	}
	if n := rep.Failed + rep.Hidden + rep.Mismatches - min(rep.Extra, rep.Mismatches) - int64(len(rep.Errors)); n > 0 {
		line("  and %d more", n)
	}
	return nil
}
