package main

import (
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
			p.show("copying a\x1b", done, 7)
		}
		time.Sleep(2 * progressInterval)
		p.close()
		time.Sleep(2 * progressInterval)

		const want = "connecting (running for 10s)\ncopying a\\x1b: 42.8% (running for 20s)\ncopying a\\x1b: 42.8% (running for 30s)\n"
		if got := log.String(); got != want {
			t.Errorf("printed %q, want %q", got, want)
		}
	})
}
