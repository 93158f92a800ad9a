package desk

import (
	"context"
	"time"

	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
)

// The kinds of jobs.
const (
	KindSearch   = "search"
	KindBackups  = "backups"
	KindRestore  = "restore"
	KindRemove   = "remove"
	KindRollback = "rollback"
	KindExport   = "export"
)

// Result is stored with a job, so it has no subjects. At most the field for the job's kind is set.
type Result struct {
	Search   *SearchSummary    `json:"search,omitempty"`
	Backups  []restore.Version `json:"backups,omitempty"`
	Restore  *lostmail.Outcome `json:"restore,omitempty"`
	Removal  *Removal          `json:"removal,omitempty"`
	Rollback *RolledBack       `json:"rollback,omitempty"`
	Export   *Exported         `json:"export,omitempty"`
}

// Job is work that outlives a request. Only the token that has started it sees it.
type Job = job.Job[Result]

// start needs an admitted request. Fn conceals the texts in its result.
func (c Caller) start(spec job.Spec, name account.Name, fn func(context.Context, job.Run) (Result, error)) (Job, error) {
	spec.Account, spec.Owner = string(name), c.Hash
	return c.desk.jobs.Start(spec, func(ctx context.Context, run job.Run) (Result, error) {
		ctx = adminapi.WithActor(ctx, c.actor)
		record := func(command audit.Command, err error) {
			adminapi.Record(ctx, adminapi.Mount(c.desk.Store.Point), err, command, c.desk.Store.Path(name), spec.Kind)
		}
		if spec.Changes {
			record(audit.StartJob, nil)
		}
		result, err := fn(ctx, run)
		if spec.Changes {
			record(audit.EndJob, err)
			c.desk.index.Invalidate()
		}
		c.desk.Log.Info("a job has ended", "job", run.ID, "kind", spec.Kind, "account", spec.Account, "by", c.actor, "err", err)
		return result, c.concealError(err)
	})
}

// Jobs lists the token's jobs, the newest first.
func (c Caller) Jobs() ([]Job, error) {
	if err := c.Allow(access.ViewUsage); err != nil {
		return nil, err
	}
	return c.desk.jobs.List(c.Hash), nil
}

// Job returns one of the token's jobs when it has ended, or after some time.
func (c Caller) Job(ctx context.Context, id string, wait time.Duration) (Job, error) {
	if err := c.Allow(access.ViewUsage); err != nil {
		return Job{}, err
	}
	return c.desk.jobs.Await(ctx, c.Hash, id, wait)
}

// RemoveJob deletes an ended job, with its export or the messages of its search.
func (c Caller) RemoveJob(id string) error {
	if err := c.Allow(access.ViewUsage); err != nil {
		return err
	}
	if err := c.desk.jobs.Remove(c.Hash, id); err != nil {
		return err
	}
	c.desk.searches.forget(id)
	return nil
}
