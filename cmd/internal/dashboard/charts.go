package dashboard

import (
	"encoding/json"
	"net/http"
	"time"
)

// chartData holds the series of each chart, in the columns that uPlot takes. The first
// column has Unix times, and a nil value is a gap.
type chartData struct {
	Operations [2][]*float64 `json:"operations"`
	Latency    [3][]*float64 `json:"latency"` // the mean and the 99th percentile, in milliseconds
	Usage      [2][]*float64 `json:"usage"`
}

func chartsOf(snap *snapshot) (c chartData) {
	seconds := func(t time.Time) *float64 { return new(float64(t.UnixMilli()) / 1000) }
	for _, p := range snap.activity {
		var ops, mean, p99 *float64
		if p.known {
			ops = new(p.ops)
		}
		if p.p99 > 0 { // there is no latency without requests
			mean, p99 = new(p.mean.Seconds()*1000), new(p.p99.Seconds()*1000)
		}
		c.Operations = [2][]*float64{append(c.Operations[0], seconds(p.time)), append(c.Operations[1], ops)}
		c.Latency = [3][]*float64{c.Operations[0], append(c.Latency[1], mean), append(c.Latency[2], p99)}
	}
	for _, s := range snap.usage {
		c.Usage = [2][]*float64{append(c.Usage[0], seconds(s.Time)), append(c.Usage[1], new(float64(s.Used)))}
	}
	return c
}

func (s *server) charts(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(chartsOf(s.poller.current(time.Now()))); err != nil {
		s.log.Debug("cannot send the charts", "err", err)
	}
}
