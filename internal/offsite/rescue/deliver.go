package rescue

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/objstore"
)

// deliverMissing delivers and settles the missing messages.
func (a *account) deliverMissing(ctx context.Context) error {
	began, err := false, a.prepareTarget(ctx)
	if err == nil && a.opt.DryRun {
		a.deliverAll(ctx, a.to.target(), a.missing)
	} else if err == nil {
		err = a.whileLocked(ctx, func(locked direct.Target) error {
			began = true
			a.deliverAll(ctx, locked, a.stillMissing(ctx))
			return nil
		})
	}
	if err != nil && began { // the lock was lost
		a.fail(a.target.path(), err, false)
	} else if err != nil {
		a.settleAll(a.missing, err)
	}
	return context.Cause(ctx)
}

// stillMissing settles the messages that another command has added before the lock was taken.
func (a *account) stillMissing(ctx context.Context) (missing []*node) {
	a.live = nil
	for _, n := range a.missing {
		if has, err := a.hasMessage(ctx, n); has || err != nil {
			a.settle(n, err)
		} else {
			missing = append(missing, n)
		}
	}
	return missing
}

// deliverAll leaves a message to saveFiles if the planner finds no place for it.
func (a *account) deliverAll(ctx context.Context, to direct.Target, messages []*node) {
	type entry struct {
		dir  objstore.Ino
		name string
	}
	pending := map[entry]*node{}
	for _, n := range messages {
		pending[entry{n.parent.attr.Ino, n.name}] = n
	}
	from := &snapshot.Snapshot{Source: a.from.source(), Top: a.top.attr.Ino, Path: a.target.path(), Above: a.rightsAbove(ctx, a.top)}
	opt := merge.RestoreOptions{DryRun: a.opt.DryRun, Progress: func(int64, int64) { a.opt.Progress(a.seen.Add(1)) }}
	result, err := from.Salvage(ctx, &merge.Mount{Path: from.Path, Store: to, Contents: a.to.source()}, a.comparer, opt,
		func(f *merge.File) bool { return pending[entry{f.Parent, f.Name}] != nil })
	for _, it := range slices.Concat(result.Restored, result.Failed) {
		if f := it.File(); f != nil && f.IsMessage() {
			a.record(pending[entry{f.Parent, f.Name}], it)
			delete(pending, entry{f.Parent, f.Name})
		} else if mailmerge.IsDamaged(it.Cause) { // the mail does not depend on it
			a.note(&a.report.Notes, fmt.Sprintf("%s: %v", it.Path, it.Cause))
		} else if it.Cause != nil {
			a.fail(it.Path, it.Cause, false)
		}
	}
	for _, note := range result.Notes {
		a.note(&a.report.Notes, note)
	}
	switch rest := slices.Collect(maps.Values(pending)); {
	case err == nil:
		a.unsaved = append(a.unsaved, rest...)
	case len(rest) == 0:
		a.fail(from.Path, err, false)
	default:
		a.settleAll(rest, err)
	}
}

// record notes the outcome of a message.
func (a *account) record(n *node, it merge.Item) {
	if a.settle(n, it.Cause); it.Cause != nil {
		return
	}
	a.bytes.Add(it.Size)
	if a.delivered = append(a.delivered, it.Path); it.LostFlags {
		a.note(&a.report.LostKeywords, it.Path)
	}
}
