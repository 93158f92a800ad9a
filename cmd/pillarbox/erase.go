package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/urfave/cli/v2"

	"pillarbox/cmd/internal/admin"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/ops/erase"
)

func eraseCommand() *cli.Command {
	flags := func(more ...cli.Flag) []cli.Flag {
		return append(more, &cli.StringFlag{Name: "key-file", Usage: "`FILE` with the master keys of the backups (default: the one that has written them)"}, formatFlag())
	}
	dovecotConf := func() cli.Flag {
		return &cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm, which says what Dovecot keeps outside the account"}
	}
	return &cli.Command{
		Name: "erase", Usage: "remove an account or a domain from the store, the trash and the backups", ArgsUsage: "PATH",
		Description: "PATH need not exist any more. The command also erases the removed accounts that had this path, and refuses under a hold. " +
			"Restores leave the accounts out at once. The backup job deletes them after three days; until then, you can cancel the erasure and restore them. " +
			"Run it on a host that can write to the backup location.",
		Flags:  flags(&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"}, &cli.BoolFlag{Name: "dry-run", Usage: "only list the accounts"}, dovecotConf()),
		Action: onEraseTarget(runErase),
		Subcommands: []*cli.Command{
			{
				Name: "report", Usage: "show where the mail of an erased path is gone, and where it may remain", ArgsUsage: "PATH",
				Flags: flags(dovecotConf()), Action: onEraseTarget(showErasure),
			},
			{
				Name: "cancel", Usage: "keep an erased account in the backups, and let restores return it", ArgsUsage: "PATH",
				Flags:  flags(&cli.StringFlag{Name: "id", Usage: "cancel the erasure with this `ID` from the audit log; PATH is then the mount point"}),
				Action: onEraseTarget(cancelErasure),
			},
		},
	}
}

func onEraseTarget(run func(*cli.Context, erase.Target) error) cli.ActionFunc {
	return withOperands(func(c *cli.Context, args []string) error {
		if target, err := os.Readlink(filepath.Clean(args[0])); err == nil && !c.IsSet("id") {
			return usageError("%s is a symbolic link to %s; give the account's own path", terminal.Quote(args[0]), terminal.Quote(target))
		}
		m, err := admin.OpenTrash(args[0])
		if err != nil {
			return err
		}
		defer m.Close()
		defer interruptible(c)()
		return run(c, erase.Target{Mount: m, KeyFile: c.String("key-file"), Dovecot: &doveadm.Server{Conf: c.String("dovecot-conf")}})
	})
}

func runErase(c *cli.Context, t erase.Target) error {
	const activity = "searching the backups"
	progress := startProgress(c.App.ErrWriter, activity)
	t.Progress = func(done, total int64) { progress.show(activity, done, total) }
	plan, err := t.Plan(c.Context)
	if progress.close(); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return showText(c, plan, erasePlanText(plan))
	}
	confirmed := c.Bool("yes")
	if !confirmed && !plan.IsDone() {
		_, _ = io.WriteString(c.App.ErrWriter, erasePlanText(plan))
		if confirmed = attended(c); confirmed {
			if err := askYesNo(c.App.ErrWriter, "Erase them?"); err != nil {
				return err
			}
		}
	}
	if err := plan.Run(c.Context, confirmed); err != nil {
		return err
	}
	t.Accounts = plan.Accounts
	return showErasure(c, t)
}

func erasePlanText(p *erase.Plan) (text string) {
	for _, a := range p.Accounts {
		text += fmt.Sprintf("would erase %s, which is in the %s\n", terminal.Quote(a.Path), a.Where)
	}
	for _, path := range p.Spared {
		text += fmt.Sprintf("would keep an account that was renamed from %s\n", terminal.Quote(path))
	}
	return text
}

func showErasure(c *cli.Context, t erase.Target) error {
	r, err := t.Report(c.Context)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("Erasure %s of %s, requested at %s\n", r.ID, terminal.Quote(r.Path), formatTime(r.Requested))
	if !r.Cancelled.IsZero() {
		err = failure(exitFailure, "the erasure was cancelled at %s", formatTime(r.Cancelled))
	}
	for _, p := range r.Places {
		state := string(p.State)
		switch p.State {
		case erase.Erased:
			state += " at " + formatTime(p.Time)
		case erase.Due:
			state += " by " + formatTime(p.Time)
		case erase.Present:
			err = failure(exitFailure, "the erasure is unfinished")
		}
		if text += fmt.Sprintf("%s: %s\n", terminal.Escape(p.Name), state); p.Detail != "" {
			text += "    " + terminal.Escape(p.Detail) + "\n"
		}
	}
	return errors.Join(showText(c, r, text), err)
}

func cancelErasure(c *cli.Context, t erase.Target) error {
	records, err := t.Cancel(c.Context, c.String("id"))
	if err != nil {
		return err
	}
	result, text := struct {
		Cancelled []string `json:"cancelled"`
	}{}, ""
	for _, e := range records {
		result.Cancelled, text = append(result.Cancelled, e.ID), text+"cancelled erasure "+e.ID+"\n"
	}
	return showText(c, result, text+"To bring the mail back, run 'pillarbox restore' on its path, with --at "+formatTime(records[0].Time)+"\n")
}
