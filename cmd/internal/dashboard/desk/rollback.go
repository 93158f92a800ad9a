package desk

import (
	"context"
	"fmt"
	"time"

	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore/fault"
)

// maxChanges is how many changes a result lists.
const maxChanges = 1000

// Rollback has the options of 'pillarbox rollback'.
type Rollback struct {
	At                                          time.Time
	DryRun, Confirm, KeepSettings, WithoutFlags bool
}

// RolledBack is the outcome or the plan of a rollback.
type RolledBack struct {
	Reached  time.Time          `json:"reached,omitzero"`
	Returned int                `json:"returned"` // messages
	Counts   map[string]int     `json:"counts"`   // of all changes, by action
	Changes  []Change           `json:"changes"`  // the first ones
	Failures []lostmail.Failure `json:"failures"`
	Notes    []string           `json:"notes"`
}

// Change is a snapshot.Change.
type Change struct {
	Action string `json:"action"`
	Path   string `json:"path"`
}

// RollBack starts 'pillarbox rollback' for an existing account.
func (c Caller) RollBack(ctx context.Context, path string, r Rollback) (Job, error) {
	return admit(ctx, c, access.RollBack, path, func(_ context.Context, name account.Name) (Job, error) {
		if _, err := c.desk.Store.FindAccount(name); err != nil {
			return Job{}, err
		}
		switch {
		case r.At.IsZero() || r.At.After(time.Now()):
			return Job{}, fault.Usage.Errorf("a rollback needs a time in the past")
		case !r.DryRun && !r.Confirm:
			return Job{}, account.Doubts{"a rollback also reverts the changes that the user has made since"}
		}
		flags := []string{
			"--at=" + r.At.UTC().Format(time.RFC3339Nano), "--yes", fmt.Sprint("--dry-run=", r.DryRun),
			fmt.Sprint("--keep-settings=", r.KeepSettings), fmt.Sprint("--without-flags=", r.WithoutFlags),
		}
		spec := job.Spec{Kind: KindRollback, Changes: !r.DryRun, Request: flags}
		return c.start(spec, name, func(ctx context.Context, _ job.Run) (Result, error) {
			dir, err := c.desk.Store.FindAccount(name)
			if err != nil {
				return Result{}, err
			}
			if err := c.checkLinks(ctx, name); err != nil {
				return Result{}, err
			}
			var report rollbackReport
			err = c.runCommand(ctx, &report, "rollback", flags, dir.Path)
			return Result{Rollback: report.summarize(c)}, err
		})
	})
}

// rollbackReport is the output of the command.
type rollbackReport struct {
	Reached time.Time        `json:"reached"`
	Paths   []restore.Merged `json:"paths"`
}

func (report rollbackReport) summarize(c Caller) *RolledBack {
	if len(report.Paths) == 0 {
		return nil
	}
	m := report.Paths[0]
	r := &RolledBack{Reached: report.Reached, Returned: len(m.Messages), Counts: map[string]int{}, Notes: c.concealAll(m.Notes)}
	for _, change := range m.Changes {
		if r.Counts[string(change.Action)]++; len(r.Changes) < maxChanges {
			r.Changes = append(r.Changes, Change{string(change.Action), c.concealPath(change.Path)})
		}
	}
	for _, f := range m.Failed[:min(len(m.Failed), lostmail.MaxFailures)] {
		r.Failures = append(r.Failures, lostmail.Failure{Path: f.Path, Error: f.Error})
	}
	r.Failures = c.concealFailures(r.Failures)
	return r
}
