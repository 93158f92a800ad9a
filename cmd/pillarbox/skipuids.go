package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/uidskip"
)

func skipUIDsCommand() *cli.Command {
	return &cli.Command{
		Name: "skip-uids", Usage: "after a restore or a forced promotion, keep new mail from reusing the UIDs of lost mail", ArgsUsage: "PATH",
		Description: "PATH is a mount, a domain or an account. Older messages keep their UIDs. Mail servers can keep running, " +
			"and the command can be repeated with the same TIME. For dbox and mbox it calls doveadm, so Dovecot must be running.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "since", Usage: "`TIME` of the restore; mail that has arrived since gets new UIDs (default: now)"},
			&cli.StringFlag{Name: "dovecot-conf", Usage: "configuration `FILE` for doveadm"},
			formatFlag(),
		},
		Action: runSkipUIDs,
	}
}

func runSkipUIDs(c *cli.Context) error {
	args, err := operands(c, "PATH")
	if err != nil {
		return err
	}
	opt := uidskip.Options{Path: args[0], Since: time.Now(), DovecotConf: c.String("dovecot-conf")}
	if since := c.String("since"); since != "" {
		if opt.Since, err = parseTime("since", since, opt.Since); err != nil {
			return err
		}
	}
	defer interruptible(c)()
	progress := startProgress(c.App.ErrWriter, "skipping UIDs")
	opt.Progress = func(accounts int) { progress.show(fmt.Sprintf("skipping UIDs (accounts: %d)", accounts), 0, 0) }
	r, err := uidskip.Run(c.Context, opt)
	if progress.close(); err != nil {
		return err
	}
	var text string
	for _, line := range r.Failures {
		text += terminal.Escape(line) + "\n"
	}
	text += fmt.Sprintf("skipped UIDs in %s of %s; renumbered %s\n",
		plural.Count(r.Folders, "folder", "folders"), plural.Count(r.Accounts, "account", "accounts"), plural.Count(r.Renumbered, "message", "messages"))
	if r.Failed > 0 {
		err = failure(exitFailure, "%s may still reuse UIDs; fix the cause, and repeat the command with --since %s", plural.Count(r.Failed, "account", "accounts"), formatTime(opt.Since))
	}
	return errors.Join(showText(c, r, text), err)
}

// skipUIDsAdvice follows a command that may have lost mail. The store accepted no mail before since.
func skipUIDsAdvice(since time.Time) string {
	return "New mail would reuse the UIDs of lost mail, and clients would miss it. On one mail host, run:\n" +
		"  pillarbox skip-uids --since " + formatTime(since) + " MOUNTPOINT\n"
}
