package main

import (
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
	cluster := func() cli.Flag {
		return &cli.StringFlag{Name: "cluster", Usage: "`KIND` of this cluster, original or clone, on a host that has not written the last backup; a clone changes only its own store"}
	}
	return &cli.Command{
		Name: "erase", Usage: "remove an account or a domain from the store, the trash and the backups", ArgsUsage: "PATH",
		Description: "PATH need not exist any more. The command finds each account that has had this path, and asks about those that may be another customer's. " +
			"It also deletes the user's own files outside the store, and refuses under a hold. " +
			"Restores leave the accounts out at once. The backup job deletes them after three days; until then, you can cancel the erasure and restore them. " +
			"Run it on a host that can write to the backup location.",
		Flags: flags(&cli.BoolFlag{Name: "yes", Usage: "do not ask for confirmation"}, &cli.BoolFlag{Name: "dry-run", Usage: "only list the accounts"},
			&cli.StringSliceFlag{Name: "owner", Usage: "of the accounts that may be another customer's, erase the one with this `ID` and keep the rest; repeat for each one, or give all or none"},
			cluster(), dovecotConf()),
		Action: onEraseTarget(runErase),
		Subcommands: []*cli.Command{
			{
				Name: "report", Usage: "show where the mail of an erased path is gone, and where it may remain", ArgsUsage: "PATH",
				Flags: flags(dovecotConf()), Action: onEraseTarget(showErasure),
			},
			{
				Name: "cancel", Usage: "keep an erased account in the backups, and let restores return it", ArgsUsage: "PATH",
				Flags:  flags(&cli.StringFlag{Name: "id", Usage: "cancel the erasure with this `ID` from the audit log; PATH is then the mount point"}, cluster()),
				Action: onEraseTarget(cancelErasure),
			},
		},
	}
}

func onEraseTarget(run func(c *cli.Context, t erase.Target, endProgress func()) error) cli.ActionFunc {
	return withOperands(func(c *cli.Context, args []string) error {
		if target, err := os.Readlink(filepath.Clean(args[0])); err == nil && !c.IsSet("id") {
			return usageError("%s is a symbolic link to %s; give the account's own path", terminal.Quote(args[0]), terminal.Quote(target))
		}
		kind := c.String("cluster")
		if c.IsSet("cluster") && kind != originalCluster && kind != clonedCluster {
			return usageError("--cluster must be %s or %s, not %q", originalCluster, clonedCluster, kind)
		}
		m, err := admin.OpenTrash(args[0])
		if err != nil {
			return err
		}
		defer m.Close()
		defer interruptible(c)()
		var shown *progress // nil while the command prints or asks
		endProgress := func() {
			if shown != nil {
				shown.close()
				shown = nil
			}
		}
		defer endProgress()
		return run(c, erase.Target{
			Mount: m, KeyFile: c.String("key-file"), Dovecot: &doveadm.Server{Conf: c.String("dovecot-conf")},
			Progress: func(activity string, done, total int64) {
				if shown == nil {
					shown = startProgress(c.App.ErrWriter, activity)
				}
				shown.show(activity, done, total)
			},
			IsOriginal: func(doubt string) (bool, error) {
				if kind == "" {
					endProgress()
					if err := confirmOriginal(c, doubt); err != nil {
						return false, err
					}
					kind = originalCluster
				}
				return kind == originalCluster, nil
			},
			Waiting: func(account string) {
				endProgress()
				_ = warn(c.App.ErrWriter, "waiting for a restore of "+terminal.Quote(account))
			},
		}, endProgress)
	})
}

// The values of --cluster.
const (
	originalCluster = "original"
	clonedCluster   = "clone"
)

// confirmOriginal lets a dry run, which changes nothing, show the plan of the original.
func confirmOriginal(c *cli.Context, doubt string) error {
	advice := fmt.Sprintf("add --cluster %s or --cluster %s", originalCluster, clonedCluster)
	switch {
	case c.Bool("dry-run"):
		return warn(c.App.ErrWriter, doubt+"; the erasure will ask, unless you "+advice)
	case attended(c) && !c.Bool("yes"):
		_, _ = fmt.Fprintf(c.App.ErrWriter, "Note: %s. On a clone, repeat the command with --cluster %s.\n", doubt, clonedCluster)
		return askYesNo(c.App.ErrWriter, "Is this the original cluster?")
	}
	return usageError("nothing has changed: %s; %s", doubt, advice)
}

func runErase(c *cli.Context, t erase.Target, endProgress func()) error {
	plan, err := t.Plan(c.Context)
	if err == nil && c.IsSet("owner") {
		err = plan.Choose(c.Context, c.StringSlice("owner"))
	}
	if endProgress(); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return showText(c, plan, erasePlanText(plan))
	}
	confirmed := c.Bool("yes")
	if plan.Undecided && !confirmed && attended(c) {
		err := plan.Choose(c.Context, askOwners(c.App.ErrWriter, plan))
		if endProgress(); err != nil {
			return err
		}
	}
	if plan.Undecided || !confirmed && !plan.IsDone() {
		_, _ = io.WriteString(c.App.ErrWriter, erasePlanText(plan))
		if confirmed = attended(c) && !plan.Undecided; confirmed {
			if err := askYesNo(c.App.ErrWriter, "Erase them?"); err != nil {
				return err
			}
		}
	}
	r, err := plan.Run(c.Context, confirmed)
	if endProgress(); err != nil {
		return err
	}
	return showReport(c, r)
}

func askOwners(w io.Writer, p *erase.Plan) (chosen []string) {
	_, _ = fmt.Fprintln(w, "These accounts may be another customer's:")
	for _, d := range p.Doubts {
		_, _ = fmt.Fprintln(w, "   ", doubtText(d))
	}
	for _, d := range p.Doubts {
		if askYesNo(w, "Does "+d.ID+", "+terminal.Quote(d.Path)+", belong to the customer whom you erase?") == nil {
			chosen = append(chosen, d.ID)
		}
	}
	return chosen
}

func doubtText(d *erase.Doubt) string {
	created := when(!d.Created.IsZero(), ", created at "+formatTime(d.Created))
	return fmt.Sprintf("owner %s: %s in the %s%s, with %s; %s", d.ID, terminal.Quote(d.Path), d.Where, created, mailText(d.MailCount), terminal.Escape(d.Relation))
}

func mailText(c erase.MailCount) string {
	text := plural.Count(c.Messages, "message", "messages")
	if c.MdboxFiles > 0 {
		text += " and " + plural.Count(c.MdboxFiles, "file", "files") + " of uncounted messages"
	}
	return text + when(c.Uncounted > 0, " and further mail that was not counted")
}

func accountMailText(a erase.Account) string {
	switch {
	case a.Continued:
		return "an earlier state of the same mail"
	case a.Files > 0:
		return mailText(a.MailCount) + " among " + plural.Count(a.Files, "file", "files") + " outside accounts"
	}
	return mailText(a.MailCount)
}

func erasePlanText(p *erase.Plan) string {
	var text strings.Builder
	for _, a := range p.Accounts {
		fmt.Fprintf(&text, "would erase %s, which is in the %s, with %s\n", terminal.Quote(a.Path), a.Where, accountMailText(a))
	}
	for _, o := range p.Outside {
		if o.Stays != "" {
			fmt.Fprintf(&text, "would leave %s: %s\n", terminal.Escape(o.Title()), terminal.Escape(o.Stays))
		} else {
			fmt.Fprintf(&text, "would delete the account's data from %s%s\n", terminal.Escape(o.Title()), when(o.Doubt != "", "; some may remain: "+o.Doubt))
		}
	}
	for _, d := range p.Doubts {
		if p.Undecided {
			fmt.Fprintln(&text, "would ask about", doubtText(d))
		} else if !d.Erase {
			fmt.Fprintln(&text, "would keep", doubtText(d))
		}
	}
	return text.String()
}

func showErasure(c *cli.Context, t erase.Target, endProgress func()) error {
	r, err := t.Report(c.Context)
	if endProgress(); err != nil {
		return err
	}
	return showReport(c, r)
}

func showReport(c *cli.Context, r *erase.Report) error {
	var text strings.Builder
	fmt.Fprintf(&text, "Erasure %s of %s, requested at %s\n", r.ID, terminal.Quote(r.Path), formatTime(r.Requested))
	if !r.Cancelled.IsZero() {
		return errors.Join(showText(c, r, text.String()), failure(exitFailure, "the erasure was cancelled at %s", formatTime(r.Cancelled)))
	}
	for _, a := range r.Accounts {
		fmt.Fprintf(&text, "account %s: %s\n", terminal.Quote(a.Path), accountMailText(a))
	}
	if len(r.Accounts) != 1 && r.Mail != (erase.MailCount{}) {
		fmt.Fprintf(&text, "in all: %s with %s\n", plural.Count(max(r.Mail.Accounts, 1), "account", "accounts"), mailText(r.Mail))
	}
	if r.Kept > 0 {
		fmt.Fprintf(&text, "not part of this erasure: the mail of %s\n", plural.Count(r.Kept, "other owner", "other owners"))
	}
	for _, p := range r.Places {
		state := string(p.State)
		switch p.State {
		case erase.Erased:
			state += " at " + formatTime(p.Time)
		case erase.Due:
			state += " by " + formatTime(p.Time)
		}
		if fmt.Fprintf(&text, "%s: %s\n", terminal.Escape(p.Name), state); p.Detail != "" {
			fmt.Fprintln(&text, "   ", terminal.Escape(p.Detail))
		}
	}
	var unfinished error
	switch {
	case r.Has(erase.Present):
		text.WriteString("The erasure is not finished. The mail still exists in the places marked \"present\".\n")
		unfinished = failure(exitFailure, "the erasure is unfinished")
	case r.Has(erase.Due):
		text.WriteString("The mailbox is deleted. The places marked \"due\" follow by their dates, and those marked \"unknown\" could not be checked.\n")
	default:
		text.WriteString("The mailbox is deleted. The places marked \"unknown\" could not be checked.\n")
	}
	return errors.Join(showText(c, r, text.String()), unfinished)
}

func cancelErasure(c *cli.Context, t erase.Target, endProgress func()) error {
	r, err := t.Cancel(c.Context, c.String("id"))
	if endProgress(); err != nil {
		return err
	}
	text := ""
	for _, id := range r.Cancelled {
		text += "cancelled erasure " + id + "\n"
	}
	for _, why := range r.Unchanged {
		err = errors.Join(err, warn(c.App.ErrWriter, "the erasure remains in force in the backups in "+terminal.Escape(why)))
	}
	return errors.Join(err, showText(c, r, text+"To bring the mail back, run 'pillarbox restore' on its path, with --at "+formatTime(r.Requested)+"\n"))
}
