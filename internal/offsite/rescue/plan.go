package rescue

import (
	"context"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// runPlan adds files to the target, whose owner locate has established. After a refusal, they count as failed.
func (a *account) runPlan(ctx context.Context, files []*node, p mailmerge.Plan) error {
	for _, n := range files {
		p.Need.Add(mailmerge.AmountOf(n.attr))
	}
	err := a.sequence.Run(ctx, mailmerge.Account{Path: a.target.path(), Quotas: a.quotas}, p)
	if !mailmerge.IsRefusal(err) {
		return err
	}
	for _, n := range files {
		a.settle(n, err)
	}
	return nil
}

// quotas returns those of the target, or of the nearest directory above it that exists.
func (a *account) quotas(ctx context.Context) (quota.Status, error) {
	for dir := a.target; dir.parent != nil; dir = dir.parent {
		if ino, err := a.resolve(ctx, dir, false); err == nil {
			return a.to.Client.Quotas(ctx, ino), nil
		} else if !objstore.Gone(err) {
			return quota.Status{}, err
		}
	}
	return quota.Status{}, nil
}

// mergeMissing has no Check. A failing disk may allow only one read, so each message is read
// whole into its copy, which gets a name only then.
func (a *account) mergeMissing(ctx context.Context) error {
	if len(a.missing) == 0 {
		return nil
	}
	err := a.runPlan(ctx, a.missing, mailmerge.Plan{Apply: a.deliverMissing, Confirm: a.confirm})
	for _, file := range a.delivered {
		a.note(&a.report.Delivered, file)
	}
	return err
}

// confirm counts the delivered messages that Dovecot cannot read as failed.
func (a *account) confirm(ctx context.Context) error {
	if a.opt.Mount == "" {
		return nil
	}
	var files []string
	for _, file := range a.delivered {
		files = append(files, path.Join(a.opt.Mount, file))
	}
	v := a.dovecot.Confirm(ctx, path.Join(a.opt.Mount, a.target.path()), files)
	if v.Note != "" {
		a.note(&a.report.Notes, v.Note)
	}
	for file, err := range v.Failed {
		a.fail(strings.TrimPrefix(file, a.opt.Mount), err, false)
	}
	a.delivered = slices.DeleteFunc(a.delivered, func(file string) bool { return v.Failed[path.Join(a.opt.Mount, file)] != nil })
	return context.Cause(ctx)
}
