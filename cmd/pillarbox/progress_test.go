package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProgressLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := startProgress(&log, "connecting")
		p.mu.Lock()
		p.bar = &bar{} // also if the test runs on a terminal
		p.mu.Unlock()
		time.Sleep(progressInterval + time.Second)
		for done := range int64(4) {
			p.show("copying", done, 7)
		}
		time.Sleep(2 * progressInterval)
		p.close()
		time.Sleep(2 * progressInterval)

		want := []string{"msg=connecting elapsed=10s", "msg=copying done=3 total=7 elapsed=20s", "msg=copying done=3 total=7 elapsed=30s"}
		if got := regexp.MustCompile(`msg=.*`).FindAllString(log.String(), -1); !slices.Equal(got, want) {
			t.Errorf("logged %q, want %q", got, want)
		}
	})
}
