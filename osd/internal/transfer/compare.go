package transfer

import (
	"bytes"
	"context"
	"fmt"

	"pillarbox/osd/internal/engine"
)

// receiver is a copy of a group that is made equal to a Snapshot: a replica or a follower.
type receiver interface {
	// items calls fn in order with the local items that follow after, until fn returns false.
	items(after []byte, fn func(engine.Item) bool) error
	// reconcile turns the local items in a range into the remote ones.
	reconcile(after, last []byte, remote []remoteItem) error
	// invalid returns the error for a malformed response.
	invalid(what string) error
}

// rangeComparison finds the ranges in which a receiver differs from a Snapshot.
type rangeComparison struct {
	snap     Snapshot
	local    receiver
	distrust bool // treat every range as different
}

// comparePage reconciles the differences in the next ranges of the snapshot.
func (c rangeComparison) comparePage(ctx context.Context, after []byte) (next []byte, err error) {
	short, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	ranges, err := c.snap.Ranges(short, after)
	if err != nil {
		return nil, err
	}
	equal, err := c.equalRanges(after, ranges)
	if err != nil {
		return nil, err
	}
	for i, r := range ranges {
		if !equal[i] && i+1 < len(ranges) && !equal[i+1] {
			continue // one request covers adjacent ranges
		}
		if !equal[i] {
			if err := c.readRange(ctx, after, r.Last); err != nil {
				return nil, err
			}
		}
		after = r.Last
	}
	return after, nil
}

// equalRanges reports for each range whether the local items have the same digest.
func (c rangeComparison) equalRanges(after []byte, ranges []ItemRange) ([]bool, error) {
	if len(ranges) == 0 {
		return nil, c.local.invalid("no ranges")
	}
	previous := after
	for i, r := range ranges {
		if final := i == len(ranges)-1 && len(r.Last) == 0; !final && bytes.Compare(r.Last, previous) <= 0 {
			return nil, c.local.invalid("ranges out of order")
		}
		previous = r.Last
	}
	equal := make([]bool, len(ranges))
	if c.distrust {
		return equal, nil
	}
	i, d := 0, engine.NewRangeDigest()
	err := c.local.items(after, func(local engine.Item) bool {
		for ; i < len(ranges) && engine.Beyond(local.Key, ranges[i].Last); i++ {
			equal[i] = d.Finish() == ranges[i].Sum
		}
		d.Add(local)
		return i < len(ranges)
	})
	for ; i < len(ranges); i++ {
		equal[i] = d.Finish() == ranges[i].Sum
	}
	return equal, err
}

// readRange reads the snapshot's items in a range and reconciles the differences.
func (c rangeComparison) readRange(ctx context.Context, after, last []byte) error {
	for {
		short, cancel := context.WithTimeout(ctx, requestTime)
		items, more, err := c.snap.Items(short, after, last)
		cancel()
		if err != nil {
			return err
		}
		remote := make([]remoteItem, len(items))
		for i, it := range items {
			remote[i].Item = it
		}
		if !more {
			return c.local.reconcile(after, last, remote)
		}
		if len(items) == 0 {
			return c.local.invalid("an empty page")
		}
		upTo := items[len(items)-1].Key
		if err := c.local.reconcile(after, upTo, remote); err != nil {
			return err
		}
		after = upTo
	}
}

// checkItems verifies that items are well-formed, in order and within a range and a span.
func checkItems(r receiver, sp engine.Span, after, last []byte, items []remoteItem) error {
	for _, it := range items {
		if bytes.Compare(it.Key, after) <= 0 || engine.Beyond(it.Key, last) {
			return r.invalid(fmt.Sprintf("key %x out of order", it.Key))
		}
		id, body := engine.BodyOfItem(it.Key)
		if it.Key[0] == engine.BodyItemPrefix && (!body || !id.Resident() || len(it.Value) != 4) {
			return r.invalid(fmt.Sprintf("the malformed body %x", it.Key))
		}
		if !sp.HoldsItem(it.Key) {
			return r.invalid(fmt.Sprintf("key %x of another group", it.Key))
		}
		after = it.Key
	}
	return nil
}
