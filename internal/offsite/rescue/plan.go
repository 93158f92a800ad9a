package rescue

import (
	"context"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// runPlan adds files to the target, whose owner locate has established. After a refusal, they count as failed.
func (a *account) runPlan(ctx context.Context, files []*node, p mailmerge.Plan) error {
	for _, n := range files {
		p.Need.Add(mailmerge.AmountOf(n.attr))
	}
	to := mailmerge.Account{Path: a.target.path(), Quotas: a.quotas}
	if a.to.Client.Map().Data().Outside == nil {
		to.Space = a.to.StatFS
	}
	err := a.sequence.Run(ctx, to, p)
	if !mailmerge.IsRefusal(err) {
		return err
	}
	a.settleAll(files, err)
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

// mergeMissing delivers the missing messages, if they fit.
func (a *account) mergeMissing(ctx context.Context) error {
	if len(a.missing) == 0 {
		return a.confirm(ctx)
	}
	err := a.runPlan(ctx, a.missing, mailmerge.Plan{Apply: a.deliverMissing, Confirm: a.confirm})
	for _, file := range a.delivered {
		a.note(&a.report.Delivered, file)
	}
	return err
}

// confirm counts the messages that Dovecot cannot read as failed, including those of an earlier rescue.
func (a *account) confirm(ctx context.Context) error {
	if a.opt.DryRun || len(a.delivered)+len(a.copied) == 0 {
		return nil
	} else if a.opt.Mount == "" {
		a.note(&a.report.Notes, "no mail server has confirmed the delivered mail; in a cluster, --mount asks Dovecot")
		return nil
	}
	var files []string
	for _, file := range slices.Concat(a.delivered, a.copied) {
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
