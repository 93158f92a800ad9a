// Package desk is what a token's holder can do with accounts and their mail. The dashboard's
// pages and its API call nothing else for that.
//
// Each method of Caller passes through admit, which asks package access before it looks at the
// store, names the token for the audit log, and conceals what an error says of other domains.
// The work is done by the packages that the commands use, or by the commands themselves.
package desk

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/accountlist"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/internal/ops/job"
	"pillarbox/mon/monapi"
)

// Config configures Open.
type Config struct {
	Store    account.Store
	Monitors monapi.Sender
	// Backups returns the location and the key file that this host's settings give, or "".
	Backups func() (from, keyFile string, _ error)
	JobDir  string
	Go      func(func(context.Context)) // runs a function in the background
	Log     *slog.Logger
}

// Desk serves one mount. It is safe for concurrent use.
type Desk struct {
	Config
	index    *accountlist.Index
	jobs     *job.Runner[Result]
	searches searches
}

// Open reads the jobs of the last run. Jobs end with ctx.
func Open(ctx context.Context, c Config) (*Desk, error) {
	jobs, err := job.Open[Result](ctx, c.JobDir, c.Log)
	if err != nil {
		return nil, err
	}
	take := func(ctx context.Context) (accountlist.Survey, error) {
		return accountlist.Take(ctx, c.Store, c.Monitors)
	}
	d := &Desk{Config: c, jobs: jobs, index: &accountlist.Index{Take: take, Go: c.Go}}
	c.Go(d.sweepExports)
	return d, nil
}

// Close interrupts the jobs, and waits for them.
func (d *Desk) Close() { d.jobs.Close() }

// Caller is the desk as one token sees it.
type Caller struct {
	access.Grant
	desk  *Desk
	actor string
}

// As returns the desk for a request from an address.
func (d *Desk) As(g access.Grant, address string) Caller {
	return Caller{Grant: g, desk: d, actor: fmt.Sprintf("token %s from %s", g.Name, address)}
}

// admit calls fn if the token may take an action on an account or a domain.
func admit[T any](ctx context.Context, c Caller, a access.Action, path string, fn func(context.Context, account.Name) (T, error)) (none T, _ error) {
	if err := c.Allow(a, path); err != nil {
		c.desk.Log.Warn("refused a request", "by", c.actor, "err", err)
		return none, err
	}
	name, err := account.ParseName(path)
	if err != nil {
		return none, err
	}
	result, err := fn(adminapi.WithActor(ctx, c.actor), name)
	return result, c.concealError(err)
}

// withoutOptions rewords the commands' advice for those who cannot run them.
var withoutOptions = strings.NewReplacer(
	"add --same-owner", "confirm that in a search or a restore (same_owner in the API), or ask root for an export or a rollback",
	"add --without-flags", "confirm that (without_flags in the API)",
	"leave out --to", "choose no folder",
	"use --since ", "choose the period since ",
	"use --since", "choose a shorter period",
)

// conceal logs the texts that it replaces.
func (c Caller) conceal(text string) string {
	shown := c.Conceal(text, c.desk.Store.Point)
	if shown != text {
		c.desk.Log.Info("concealed a text from a token with domains", "by", c.actor, "text", text)
	}
	return withoutOptions.Replace(shown)
}

// concealed has the kind of its cause, and another text.
type concealed struct {
	text  string
	cause error
}

func (e concealed) Error() string { return e.text }
func (e concealed) Unwrap() error { return e.cause }

func (c Caller) concealError(err error) error {
	if err == nil {
		return nil
	}
	return concealed{c.conceal(terminal.OneLine(err)), err}
}

// recordLook must succeed before the caller gets to see any mail.
func (d *Desk) recordLook(ctx context.Context, command audit.Command, name account.Name, args ...string) error {
	text := monapi.CommandText(command.Words(append([]string{d.Store.Path(name)}, args...)...)...)
	if _, err := adminapi.Audit.Call(ctx, adminapi.Mount(d.Store.Point), adminapi.AuditRequest{Command: text, Result: monapi.AuditDone}); err != nil {
		return fmt.Errorf("write the audit log: %w", err)
	}
	return nil
}

// checkIdle fails while a job changes an account at or below one of the names.
func (d *Desk) checkIdle(names ...account.Name) error {
	for _, name := range names {
		if d.jobs.IsChanging(func(busy string) bool { return strings.HasPrefix(busy+"/", string(name)+"/") }) {
			return job.ErrBusy
		}
	}
	return nil
}
