package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/offsite/restore"
)

// restoreMail is 'restore PATH'.
func restoreMail(c *cli.Context, args []string) error {
	for _, name := range []string{"data", "conf", "map-pool", "new-pool", "take-over", "copy", "force"} {
		if c.IsSet(name) {
			return usageError("--%s is for restoring a whole store, and cannot be combined with PATH", name)
		}
	}
	var folder merge.Folder
	opt, err := restoreOptions(c)
	if err == nil {
		folder, err = targetFolder(c)
	}
	if err != nil {
		return err
	}
	defer interruptible(c)()
	return mergeMail(c, opt, args[0], folder)
}

func mergeMail(c *cli.Context, opt restore.Options, path string, folder merge.Folder) error {
	m, err := admin.OpenTrash(path)
	if err != nil {
		return err
	}
	defer m.Close()
	if opt.Erasures, err = admin.Erasures(c.Context, m.Path); err != nil {
		return err
	}
	progress := restoreProgress(c, &opt)
	opt.Merge = &restore.MergeTarget{
		Mount: m.Mount, Folder: folder, AllFiles: c.Bool("all-files"), SameOwner: c.Bool("same-owner"),
		WithoutFlags: c.Bool("without-flags"), DryRun: c.Bool("dry-run"), DovecotConf: c.String("dovecot-conf"),
	}
	r, err := restore.Run(c.Context, opt)
	if progress.close(); err != nil && c.Err() != nil {
		err = errInterruptedRestore(c)
	}
	if err != nil && (r.Merged == nil || len(r.Merged.Messages)+len(r.Merged.Accounts)+len(r.Merged.Failed) == 0) {
		return err
	}
	text := findingsText(r.Findings, "") + sourceText(r) + mergedText(c, r.Merged)
	if len(r.Merged.Messages)+len(r.Merged.Files)+len(r.Merged.Accounts)+len(r.Merged.Failed) == 0 && r.Pool == "" {
		text += "To look for missing mail in the other backups, run: " + backupListCommand(c, m.Path, r.Merged.Dbox) + "\n"
	}
	return errors.Join(cmp.Or(err, rebuiltError(opt, r), withFlagsAdvice(r.Merged.Err())), showText(c, r, text))
}

// backupListCommand returns the 'backup ls' that reads the same backups as this restore.
func backupListCommand(c *cli.Context, path string, dbox bool) string {
	command := "pillarbox backup ls" + repeatedOptions(c, "from", "versions-at", "key-file", "dovecot-conf")
	if dbox {
		command += " --dbox"
	}
	return command + " " + terminal.Escape(shellQuote(path))
}

// repeatedOptions returns those of this command's options that are set, for a command that it suggests.
func repeatedOptions(c *cli.Context, names ...string) (options string) {
	for _, name := range names {
		if value := c.String(name); value != "" {
			options += " --" + name + " " + terminal.Escape(shellQuote(value))
		}
	}
	return options
}

func mergedText(c *cli.Context, m *restore.Merged) string {
	var text strings.Builder
	verb, dryRun := "restored", c.Bool("dry-run")
	if dryRun {
		verb = "would restore"
		writeMessages(&text, m.Messages)
		for _, f := range m.Files {
			fmt.Fprintf(&text, "would restore %s\n", terminal.Quote(f.Path))
		}
	}
	var replaced []string
	for _, f := range m.Messages {
		replaced = append(replaced, f.Replaced)
	}
	writeReplaced(&text, replaced, dryRun)
	for _, a := range m.Accounts {
		what := "the whole account"
		if slices.ContainsFunc(m.Failed, func(f restore.File) bool { return strings.HasPrefix(f.Path, a.Path+"/") }) {
			what = "a part of the account"
		}
		fmt.Fprintf(&text, "%s %s %s\n", verb, what, terminal.Quote(a.Path))
		if a.Messages > 0 && (dryRun || len(m.Failed) == 0) {
			fmt.Fprintf(&text, "  It has %s.\n", plural.Count(a.Messages, "Maildir message", "Maildir messages"))
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(m.Moved)) {
		fmt.Fprintf(&text, "skipped %s now in %s\n", plural.Count(m.Moved[folder], "message that is", "messages that are"), terminal.Quote(folder))
	}
	for _, path := range m.Resized[:min(len(m.Resized), maxSkippedLines)] {
		fmt.Fprintf(&text, "skipped %s: it exists with other contents, which the mail server has encrypted or which are older; if it is damaged, move it out of the account and repeat the command\n", terminal.Quote(path))
	}
	writeMoreSkipped(&text, len(m.Resized))
	for _, f := range m.Other {
		fmt.Fprintf(&text, "skipped %s: it is not mail; give its path or add --all-files\n", terminal.Quote(f.Path))
	}
	for _, f := range m.Failed {
		fmt.Fprintf(&text, "failed %s: %s\n", terminal.Quote(f.Path), terminal.Escape(f.Error))
	}
	for _, note := range m.Notes {
		fmt.Fprintln(&text, "note:", note)
	}
	if dryRun && m.Bytes > 0 {
		fmt.Fprintln(&text, "total size:", formatSize(int64(m.Bytes)))
	}
	fmt.Fprintf(&text, "%s %s; already present: %d\n", verb, mergedAmount(m), m.Present)
	return text.String()
}

func mergedAmount(m *restore.Merged) string {
	var parts []string
	if len(m.Accounts) > 0 {
		parts = append(parts, plural.Count(len(m.Accounts), "account", "accounts"))
	}
	if len(m.Messages) > 0 || len(m.Accounts) == 0 {
		parts = append(parts, plural.Count(len(m.Messages), "message", "messages"))
	}
	if len(m.Files) > 0 {
		parts = append(parts, plural.Count(len(m.Files), "other file", "other files"))
	}
	if m.Directories > 0 {
		parts = append(parts, plural.Count(m.Directories, "directory", "directories"))
	}
	return strings.Join(parts, ", ")
}

func writeMessages(text *strings.Builder, messages []restore.File) {
	if len(messages) == 0 {
		return
	}
	t := tabwriter.NewWriter(text, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(t, "FOLDER\tSIZE\tFROM\tSUBJECT")
	for _, f := range messages {
		subject := cmp.Or(f.Error, f.Subject, "-")
		if f.Error != "" && f.Path != "" {
			subject = filepath.Base(f.Path) + ": " + f.Error
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\n", folderCell(f.Folder), formatSize(int64(f.Size)), terminal.Escape(cmp.Or(f.From, "-")), terminal.Escape(subject))
	}
	_ = t.Flush() // a Builder never fails
}

// listBackupsOfPath is 'backup ls PATH'.
func listBackupsOfPath(c *cli.Context, args []string) error {
	from, err := sourceLocation(c)
	if err != nil {
		return err
	}
	m, err := admin.OpenTrash(args[0])
	if err != nil {
		return err
	}
	defer m.Close()
	defer interruptible(c)()
	const activity = "comparing the backups"
	progress := startProgress(c.App.ErrWriter, activity)
	opt := restore.Options{
		From: from, KeyFile: c.String("key-file"), Log: warningLog(c),
		Progress: func(done, total int64) { progress.show(activity, done, total) },
	}
	versions, err := restore.History(c.Context, restore.HistoryOptions{Options: opt, Dbox: c.Bool("dbox"), DovecotConf: c.String("dovecot-conf")}, m.Mount)
	if progress.close(); err != nil {
		return err
	}
	if slices.ContainsFunc(versions, func(v restore.Version) bool { return v.Error != "" }) {
		err = failure(exitFailure, "some backups could not be compared")
	} else if !slices.ContainsFunc(versions, func(v restore.Version) bool { return v.Exists }) {
		err = failure(exitFailure, "no backup has %s; check the name", terminal.Quote(m.Path))
	}
	return errors.Join(err, show(c, versions, func(w io.Writer) error { return writeVersions(w, versions) }))
}

func writeVersions(w io.Writer, versions []restore.Version) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(t, "TIME\tMESSAGES\tMISSING NOW")
	for _, v := range versions {
		counts := fmt.Sprintf("%d\t%d", v.Messages, v.Missing)
		if v.Changed > 0 {
			counts += fmt.Sprintf(" (%d of them were overwritten)", v.Changed)
		}
		if v.Resized > 0 {
			counts += fmt.Sprintf(" (and %d with other contents)", v.Resized)
		}
		if v.TooLong > 0 {
			counts += " (and files whose paths are too long to be restored)"
		}
		if v.Foreign {
			counts += " (an account was created again since)"
		}
		switch {
		case v.Error != "":
			counts = "?\t? (" + terminal.Escape(v.Error) + ")"
		case v.Partial && v.Messages == 0 && !v.Dbox:
			counts = "-\t- (was lost or only partly restored)"
		case !v.Exists:
			counts = "-\t- (did not exist)"
		case v.Dbox && v.Messages == 0:
			counts = "?\t? (add --dbox to count dbox mail)"
		case v.Dbox:
			counts += " (Maildir only; add --dbox to count dbox mail)"
		case v.OtherFormat && v.Messages == 0:
			counts = "?\t? (only Maildir and dbox can be counted)"
		}
		hasKnownFormat := v.Messages > 0 || v.Dbox
		if v.OtherFormat && hasKnownFormat && v.Error == "" {
			counts += " (without the accounts in other formats, such as mbox)"
		}
		if v.OtherFiles > 0 {
			counts += fmt.Sprintf(" (other files that have changed or are missing, and may hold mail: %d)", v.OtherFiles)
		}
		if v.Partial && hasKnownFormat {
			counts += " (without the accounts that were lost or only partly restored)"
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\n", formatTime(v.Time), counts)
	}
	return t.Flush()
}

// withOptionalPath selects one of two actions.
func withOptionalPath(with func(*cli.Context, []string) error, without cli.ActionFunc) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() == 0 {
			return without(c)
		}
		return withOperands(with)(c)
	}
}
