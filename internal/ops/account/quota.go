package account

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore/quota"
)

// Limits are the parts of a quota. Nil leaves one as it is, and 0 removes it.
type Limits struct{ Bytes, Files *uint64 }

// Doubts questions the limits that would refuse new mail at once.
func (l Limits) Doubts(used quota.Amount) (doubts Doubts) {
	isBelow := func(limit *uint64, used uint64) bool { return limit != nil && *limit > 0 && *limit < used }
	if isBelow(l.Bytes, used.Bytes) {
		doubts = append(doubts, fmt.Sprintf("the quota of %s is below the usage of %s, so new mail would be refused", humanize.IBytes(*l.Bytes), humanize.IBytes(used.Bytes)))
	}
	if isBelow(l.Files, used.Files) {
		doubts = append(doubts, fmt.Sprintf("the file limit of %d is below the usage of %d, so new mail would be refused", *l.Files, used.Files))
	}
	return doubts
}

// Quota returns the quota and the usage of an account or a domain.
func (s Store) Quota(ctx context.Context, dir quota.Dir) (quota.Entry, error) {
	return adminapi.Unpack(adminapi.GetQuota.Call(ctx, s.mount(), dir))
}

// SetQuota changes the quota of an account or a domain.
func (s Store) SetQuota(ctx context.Context, dir quota.Dir, l Limits, confirm Confirm) (quota.Entry, error) {
	now, err := s.Quota(ctx, dir)
	if err != nil || l == (Limits{}) {
		return now, err
	}
	if doubts := l.Doubts(now.Used); len(doubts) > 0 {
		if err := confirm(doubts); err != nil {
			return now, err
		}
	}
	return adminapi.SetQuota.Call(ctx, s.mount(), adminapi.QuotaChange{Dir: dir, Bytes: l.Bytes, Files: l.Files})
}

// Fill is the used part of the tighter limit in percent, or 0 without a quota.
func Fill(u quota.Usage) float64 {
	of := func(used, limit uint64) float64 {
		if limit == 0 {
			return 0
		}
		return 100 * float64(used) / float64(limit)
	}
	return max(of(u.Used.Bytes, u.Limit.Bytes), of(u.Used.Files, u.Limit.Files))
}

// Percent rounds Fill down, as health does, so 100 means full.
func Percent(u quota.Usage) int { return int(Fill(u)) }
