package dashboard

import (
	"encoding/json"
	"net/http"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/monitoring/top"
)

// chartData holds the series of each chart, in the columns that uPlot takes. The first
// column has Unix times, and a nil value is a gap.
type chartData struct {
	Operations [3][]*float64 `json:"operations"` // of the store and of this host's mount
	Latency    [4][]*float64 `json:"latency"`    // the store's mean and P99, and the mount's P99, in milliseconds
	Usage      [2][]*float64 `json:"usage"`
}

func chartsOf(snap *snapshot) (c chartData) {
	seconds := func(t time.Time) *float64 { return new(float64(t.UnixMilli()) / 1000) }
	for _, p := range snap.activity {
		ops, mean, p99 := chartValues(p.store)
		mountOps, _, mountP99 := chartValues(p.mount)
		c.Operations = [3][]*float64{append(c.Operations[0], seconds(p.time)), append(c.Operations[1], ops), append(c.Operations[2], mountOps)}
		c.Latency = [4][]*float64{c.Operations[0], append(c.Latency[1], mean), append(c.Latency[2], p99), append(c.Latency[3], mountP99)}
	}
	for _, s := range snap.usage {
		c.Usage = [2][]*float64{append(c.Usage[0], seconds(s.Time)), append(c.Usage[1], new(float64(s.Used)))}
	}
	return c
}

func chartValues(l *top.Load) (ops, mean, p99 *float64) {
	switch {
	case l == nil:
		return nil, nil, nil
	case l.P99 == 0: // there is no latency without requests
		return &l.Ops, nil, nil
	}
	return &l.Ops, new(l.Mean.Seconds() * 1000), new(l.P99.Seconds() * 1000)
}

func (s *server) charts(w http.ResponseWriter, _ *http.Request, _ desk.Caller) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(chartsOf(s.poller.current(time.Now()))); err != nil {
		s.log.Debug("cannot send the charts", "err", err)
	}
}
