package shipping

import (
	"testing"
	"time"
)

func TestBackupRetentionWaits(t *testing.T) {
	const day = 24 * time.Hour
	type run struct{ after, request, inForce time.Duration } // in days
	for name, runs := range map[string][]run{
		"shorter":        {{1, 1, 30}, {1, 1, 30}, {1, 1, 30}, {1, 1, 30}, {1, 1, 1}},
		"longer":         {{1, 60, 60}, {1, 30, 60}},
		"set back":       {{1, 1, 30}, {2, 1, 30}, {2, 1, 30}, {0, 30, 30}, {2, 1, 30}, {2, 1, 30}},
		"another slip":   {{1, 7, 30}, {2, 7, 30}, {2, 7, 30}, {2, 1, 30}},
		"clock jump":     {{1, 1, 30}, {400, 1, 30}, {-400, 1, 30}, {1, 1, 30}},
		"manual backup":  {{1, 0, 0}, {1, 30, 30}},
		"none for long":  {{90, 0, 0}, {1, 30, 0}},
		"weekly pruning": {{1, 7, 30}, {1, 0, 0}, {6, 7, 0}, {1, 0, 0}, {6, 7, 7}},
	} {
		var r backupRetention
		now := time.Now()
		r.request(30*day, false, now)
		for i, run := range runs {
			now = now.Add(run.after * day)
			r.request(run.request*day, true, now)
			if r.InForce != run.inForce*day || (r.pending("/b") != nil) != (run.request != run.inForce) {
				t.Errorf("%s, run %d: %+v", name, i, r)
			}
		}
	}
}
