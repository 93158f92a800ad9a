package trash

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// A restore does not resync an mdbox itself, because that also returns all other expunged mail.
var errMdboxUnindexed = errors.New("the file is restored, but the mdbox's index may lack its messages; run: doveadm force-resync -u USER '*'")

// confirm counts the mail that Dovecot cannot read as failed.
func (p *plan) confirm(ctx context.Context) error {
	var files []string
	failed := map[string]error{}
	for _, j := range p.mail() {
		unindexed := !j.isMessage() && (!p.made[j.dir] || j.file.dir.unindexed)
		if unindexed && p.user == nil {
			p.note(noteResync)
		} else if unindexed && !isMessagePath(j.path()) {
			failed[j.target()] = errMdboxUnindexed
			continue
		}
		files = append(files, j.target())
	}
	if maps.Copy(failed, p.seq.Confirm(ctx, p.target, files)); ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if len(failed) > 0 {
		for _, it := range p.result.Restored {
			if err := failed[it.Path]; err != nil {
				it.Error = err.Error()
				p.result.Failed = append(p.result.Failed, it)
			}
		}
		p.result.Restored = slices.DeleteFunc(p.result.Restored, func(it Item) bool { return failed[it.Path] != nil })
	}
	if p.user == nil {
		return nil
	}
	if err := p.user.Recount(ctx, p.quotas, p.maildirAmount().Files); err != nil {
		p.fail(p.target, fmt.Errorf("update Dovecot's quota: %w", err))
	}
	return nil
}

func (r *restore) finish(ctx context.Context, account string) error {
	failed, err := r.seq.Finish(ctx, account)
	for _, path := range slices.Sorted(maps.Keys(failed)) {
		r.fail(path, failed[path])
	}
	return err
}

// finishAll reaches the accounts whose entries an earlier restore has taken.
func (r *restore) finishAll(ctx context.Context) error {
	if r.DryRun || !r.seq.dovecot.Runs(ctx) {
		return nil
	}
	_, accounts, err := r.rootTree(ctx)
	for _, a := range accounts {
		err = errors.Join(err, r.finish(ctx, r.To.Account(a.top.path)))
	}
	return err
}
