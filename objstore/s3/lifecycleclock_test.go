package s3

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// A gateway that starts with its clock ahead looks like one that was stopped that long.
func TestLifecycleCountsRunningTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		o := newOpenBucket(t)
		rules := "<LifecycleConfiguration><Rule><Status>Enabled</Status><Expiration><Days>3</Days></Expiration>" +
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>3</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>"
		if w := o.do("PUT", "/b?lifecycle", rules); w.Code != http.StatusOK {
			t.Fatalf("put the rules: %d %s", w.Code, w.Body)
		}
		o.do("PUT", "/b/k", "body")
		o.do("POST", "/b/large?uploads", "")
		runFor := func(d time.Duration, wantStatus, wantUploads int) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), d+time.Minute)
			defer cancel()
			(&Lifecycle{Gateway: o.g, Every: time.Hour, Day: day}).Run(ctx)
			uploads, err := o.Uploads(t.Context())
			o.must(err)
			if w := o.do("GET", "/b/k", ""); w.Code != wantStatus || len(uploads) != wantUploads {
				t.Fatalf("GET returns %d with %d uploads, want %d with %d", w.Code, len(uploads), wantStatus, wantUploads)
			}
		}
		time.Sleep(30 * day)
		runFor(2*day, http.StatusOK, 1)
		runFor(2*day, http.StatusNotFound, 0)
	})
}
