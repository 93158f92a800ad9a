package shipping

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestCoverageScansRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var now gap
		var failure error
		known, scans := false, 0
		c := &coverage{
			gap: func() (gap, bool) { return now, known },
			count: func(context.Context) (int64, error) {
				scans++
				files := now.bytes
				time.Sleep(time.Second)
				return files, failure
			},
		}
		defer c.close()
		want := func(text string, wantScans int) {
			t.Helper()
			got := fmt.Sprint(c.problem())
			time.Sleep(2 * time.Second) // a count ends
			synctest.Wait()
			if !strings.Contains(got, text) || scans != wantScans {
				t.Fatalf("got %q after %d scans, want %q after %d", got, scans, text, wantScans)
			}
		}
		want("not known yet", 0)
		known = true
		want("<nil>", 0)
		now.bytes = 3
		want("the count is in progress", 1)
		time.Sleep(time.Hour)
		want("would lack 3 files", 1)
		now.bytes = 4
		want("would lack 3 files", 2)
		now.bytes = 5
		want("would lack 4 files", 2) // during the pause
		time.Sleep(time.Hour)
		failure = errors.New("disk error")
		want("would lack 4 files", 3)
		want("disk error", 3)
		now.bytes = 0
		want("<nil>", 3)
	})
}
