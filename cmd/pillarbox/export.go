package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/migrate/mailexport"
	"pillarbox/internal/migrate/mailimport"
	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
)

func exportCommand() *cli.Command {
	return &cli.Command{
		Name: "export", Usage: "write a domain, an account or a folder as a zip of mbox files", ArgsUsage: "PATH FILE",
		Description: "PATH is a domain, a user's home, a Maildir, or one folder with its subfolders. FILE must not exist. It gets the folders as " +
			"Thunderbird stores them, the Sieve scripts, and their checksums. After unpacking, 'pillarbox import' gives the same folders, flags and dates. " +
			"Dovecot reads the mail that is not in a plain Maildir.\n\n" +
			"With --at or --from, the mail comes from a backup, and PATH need not exist any more. --from and --key-file default to this " +
			"host's backup settings. The directory of FILE then needs temporary space for the largest account, or $TMPDIR does if Dovecot reads the mail.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "at", Usage: "export from the latest backup that is not after `TIME`, such as \"2026-03-01 14:30\" (local time) or 90min (ago)"},
			&cli.StringFlag{Name: "from", Usage: "`LOCATION` of the backups, or the pool configuration file of shipped data"},
			&cli.StringFlag{Name: "key-file", Usage: "with a backup: `FILE` with the master keys"},
			&cli.StringSliceFlag{Name: "pool", Usage: "with shipped data: another external pool that holds bodies, as `NAME=FILE`"},
			&cli.BoolFlag{Name: "same-owner", Usage: "with a backup: confirm that an account or domain that was created again still belongs to the same person"},
			&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm, which says how the mail is stored"},
			formatFlag(),
		},
		Action: withOperands(runExport),
	}
}

func exportsBackup(c *cli.Context) bool { return c.IsSet("at") || c.IsSet("from") }

// exporter runs one export.
type exporter struct {
	c        *cli.Context
	path     string
	store    mailimport.Store // zero outside a store
	dovecot  *doveadm.Server
	zip      *mailexport.Zip
	progress *progress

	skipped    []mailexport.Problem // in a domain, beside the accounts
	source     string               // describes the backup
	incomplete error                // of the backup
}

func runExport(c *cli.Context, args []string) error {
	path, err := mountpoint.Resolve(args[0])
	if err != nil {
		return err
	}
	file, err := mountpoint.Resolve(args[1])
	if err != nil {
		return err
	}
	if !exportsBackup(c) && (c.IsSet("key-file") || c.IsSet("pool")) {
		return usageError("--key-file and --pool need --at or --from")
	}
	defer interruptible(c)()
	x := &exporter{c: c, path: path, dovecot: &doveadm.Server{Conf: c.String("dovecot-conf")}}
	report, err := x.write(file)
	if err == nil && len(report.Failed) > 0 {
		x.incomplete = errors.Join(x.incomplete, failure(exitFailure, "the export lacks %s", plural.Count(len(report.Failed), "message or file", "messages or files")))
	}
	if err == nil || exitCode(err) != exitUsage {
		words := []string{path, file}
		if exportsBackup(c) {
			words = append(words, "--at", cmp.Or(c.String("at"), "latest"))
		}
		adminapi.Record(c.Context, adminapi.MountOf(path), errors.Join(err, x.incomplete), audit.Export, words...)
	}
	if err != nil {
		return err
	}
	report.Skipped = append(x.skipped, report.Skipped...)
	return errors.Join(x.incomplete, showText(c, report, x.source+exportText(report, args[1], x.isDomain())))
}

func (x *exporter) isDomain() bool { return x.store.Point != "" && x.store.Levels(x.path) > 0 }

// selection returns the mail at a path that is no domain.
func (x *exporter) selection() mailexport.Selection {
	return mailexport.Selection{Account: x.store.AccountOf(filepath.Join(x.path, "cur")), Path: x.path}
}

func (x *exporter) write(file string) (report *mailexport.Report, err error) {
	if err := x.dovecot.CheckConf(x.c.Context); err != nil {
		return nil, err
	}
	existing := x.path
	for _, err := os.Lstat(existing); err != nil && existing != "/"; _, err = os.Lstat(existing) {
		existing = filepath.Dir(existing)
	}
	// Live mail need not be in a store, and its owner may export it without access to the mount's socket.
	if x.store, err = admin.ImportTarget(x.c.Context, existing); err != nil && exportsBackup(x.c) {
		return nil, err
	}
	err = mailexport.ToFile(file, func(w io.Writer, scratch string) (err error) {
		x.zip = mailexport.NewZip(w, func(account string, done, total int64) {
			x.progress.show(strings.TrimSpace("exporting "+terminal.Escape(account)), done, total)
		})
		if exportsBackup(x.c) {
			err = x.addBackup(scratch)
		} else {
			err = x.addLive()
		}
		if err == nil {
			report, err = x.zip.Close()
		}
		return err
	})
	return report, err
}

// addLive opens all accounts first, so that a refusal comes early.
func (x *exporter) addLive() (err error) {
	x.progress = startProgress(x.c.App.ErrWriter, "exporting")
	defer x.progress.close()
	selected := []mailexport.Selection{x.selection()}
	if x.isDomain() {
		if selected, x.skipped, err = mailexport.Below(x.store, x.path); err != nil {
			return err
		}
	}
	var accounts []*mailexport.Account
	for i, s := range selected {
		x.progress.show("examining the accounts", int64(i), int64(len(selected)))
		source, err := mailexport.Find(x.c.Context, x.dovecot, s)
		if err != nil {
			return err
		}
		a, err := source.Live(x.c.Context)
		if err != nil {
			return err
		}
		accounts = append(accounts, a)
	}
	for _, a := range accounts {
		if err := x.zip.Add(x.c.Context, a); err != nil {
			return err
		}
	}
	return nil
}

// addBackup restores one account at a time.
func (x *exporter) addBackup(scratch string) error {
	if err := needsBackups(x.c); err != nil {
		return err
	}
	opt, err := restoreOptions(x.c)
	if err != nil {
		return err
	}
	if opt.Erasures, err = admin.Erasures(x.c.Context, x.path); err != nil {
		return err
	}
	selected := []mailexport.Selection{x.selection()}
	if x.isDomain() {
		if selected, err = x.earlierAccounts(opt); err != nil {
			return err
		}
	}
	var sources []*mailexport.Source
	for _, s := range selected {
		source, err := mailexport.Find(x.c.Context, x.dovecot, s)
		if err != nil {
			return err
		}
		sources = append(sources, source)
	}
	for _, s := range sources {
		err := s.Restored(x.c.Context, opt.Log, scratch,
			func(dir string) error { return x.restore(&opt, s.Account, dir) },
			func(a *mailexport.Account) error {
				x.progress = startProgress(x.c.App.ErrWriter, "exporting")
				defer x.progress.close()
				return x.zip.Add(x.c.Context, a)
			})
		if err != nil {
			return err
		}
	}
	return nil
}

// earlierAccounts lists a domain as it was in the backup.
func (x *exporter) earlierAccounts(opt restore.Options) (selected []mailexport.Selection, _ error) {
	opt.Account = strings.TrimPrefix(x.path, x.store.Point)
	live := x.path
	if x.c.Bool("same-owner") {
		live = ""
	}
	progress := restoreProgress(x.c, &opt)
	defer progress.close()
	paths, err := restore.AccountsBelow(x.c.Context, opt, live)
	for _, path := range paths {
		selected = append(selected, mailexport.InDomain(x.path, filepath.Join(x.store.Point, path)))
	}
	return selected, err
}

// restore copies an account into a directory. It fixes the time in common, so that all accounts come from one backup.
func (x *exporter) restore(common *restore.Options, account, dir string) error {
	opt := *common
	opt.Account, opt.To = strings.TrimPrefix(account, x.store.Point), dir
	if _, missing := os.Lstat(account); missing == nil && !x.c.Bool("same-owner") && !x.isDomain() {
		live, err := admin.OpenTrash(account)
		if err != nil {
			return err
		}
		defer live.Close()
		opt.Live = live.Mount
	}
	progress := restoreProgress(x.c, &opt)
	r, err := restore.Run(x.c.Context, opt)
	progress.close()
	if err != nil {
		return err
	}
	if r.Pool == "" {
		common.At = r.AsOf
	}
	x.source = findingsText(r.Findings, "") + cmp.Or(x.source, sourceText(r))
	x.incomplete = errors.Join(x.incomplete, rebuiltError(opt, r))
	return nil
}

func exportText(r *mailexport.Report, file string, isDomain bool) string {
	var text strings.Builder
	for _, p := range r.Skipped {
		fmt.Fprintf(&text, "skipped %s: %s\n", terminal.Quote(p.Path), p.Reason)
	}
	for _, f := range r.Folders {
		if f.IsRenamed() {
			fmt.Fprintf(&text, "the folder %s is named %s in the zip\n", terminal.Quote(f.Name), terminal.Quote(f.File))
		}
	}
	for _, p := range r.Warnings {
		fmt.Fprintf(&text, "warning %s: %s\n", terminal.Quote(p.Path), terminal.Escape(p.Reason))
	}
	for _, p := range r.Failed {
		fmt.Fprintf(&text, "failed %s: %s\n", terminal.Quote(p.Path), terminal.Escape(p.Reason))
	}
	if len(r.Scripts) > 0 {
		fmt.Fprintf(&text, "included %s\n", plural.Count(len(r.Scripts), "Sieve script", "Sieve scripts"))
	}
	fmt.Fprintf(&text, "exported %s in %s", plural.Count(r.Messages, "message", "messages"), plural.Count(len(r.Folders), "folder", "folders"))
	if isDomain {
		fmt.Fprintf(&text, " of %s", plural.Count(r.Accounts, "account", "accounts"))
	}
	fmt.Fprintf(&text, " to %s\n", terminal.Quote(file))
	return text.String()
}
