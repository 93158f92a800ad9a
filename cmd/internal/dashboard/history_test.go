package dashboard

import (
	"path/filepath"
	"testing"
	"time"
)

func TestHistorySurvivesWrongClock(t *testing.T) {
	for _, shift := range []time.Duration{400 * day, -400 * day} {
		h := &history{file: filepath.Join(t.TempDir(), "history.json")}
		const samples = 100
		for i := range time.Duration(samples) {
			h.samples = append(h.samples, usageSample{Time: testTime.Add((i - samples) * sampleInterval)})
		}
		for _, now := range []time.Time{testTime.Add(shift), testTime} {
			if err := h.add(usageSample{Time: now}); err != nil {
				t.Fatal(err)
			}
		}
		if n := len(h.recent(testTime)); n != samples-maxDropped+1 || n != len(h.samples) {
			t.Errorf("shift %v: %d recent samples of %d", shift, n, len(h.samples))
		}
	}
}
