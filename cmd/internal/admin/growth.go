package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pillarbox/cmd/internal/summary"
	"pillarbox/internal/core/terminal"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// forecastTimeout keeps unreachable monitors from delaying a report of the present space.
const forecastTimeout = 3 * time.Second

// Forecast says when the store is full. If it cannot ask the monitors, the outlook is unknown.
func (s *Store) Forecast(ctx context.Context) summary.Forecast {
	ctx, cancel := context.WithTimeout(ctx, forecastTimeout)
	defer cancel()
	var st *monapi.Status
	history, err := monapi.GrowthGet.Call(ctx, s.Command, monapi.None{})
	if err == nil {
		st, err = s.Status(ctx)
	}
	if err != nil {
		return summary.Forecast{Outlook: summary.Unknown, Reason: terminal.OneLine(err)}
	}
	return summary.ForecastOf(st, history.Samples, time.Now())
}

// AccountGrowth is the change of an account's size.
type AccountGrowth struct {
	quota.Dir
	Used  uint64 `json:"used_bytes"`
	Grown *int64 `json:"grown_bytes"` // nil if it is unknown
}

// GrowthReport lists accounts, the fastest growing first.
type GrowthReport struct {
	Since    *time.Time      `json:"since"` // nil if the history is too short
	Accounts []AccountGrowth `json:"accounts"`
}

// Growth compares the top accounts at or below the selected path, or all if top is 0, with their sizes about a week ago.
// If some accounts are unavailable, it reports the others and returns an error too.
func (s *Store) Growth(ctx context.Context, top int) (r GrowthReport, _ error) {
	baseline, err := monapi.GrowthBaseline.Call(ctx, s.Command, monapi.None{})
	if err != nil {
		return r, err
	}
	var before map[objstore.VolumeID]uint64
	if baseline != nil {
		if before, err = baseline.Unpack(); err != nil {
			return r, err
		}
		r.Since = &baseline.Time
	}
	usage, err := s.Usage(ctx, 0)
	r.Accounts = make([]AccountGrowth, len(usage.Accounts))
	for i, e := range usage.Accounts {
		if r.Accounts[i] = (AccountGrowth{Dir: e.Dir, Used: e.Used.Bytes}); before != nil {
			r.Accounts[i].Grown = new(int64(e.Used.Bytes - before[e.Ino.Volume()]))
		}
	}
	if before != nil {
		slices.SortStableFunc(r.Accounts, func(a, b AccountGrowth) int { return cmp.Compare(*b.Grown, *a.Grown) })
	}
	r.Accounts = r.Accounts[:min(cmp.Or(top, len(r.Accounts)), len(r.Accounts))]
	return r, err
}
