package main

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestCommandLog(t *testing.T) {
	var stderr strings.Builder
	log := commandLog(&stderr, slog.LevelWarn)
	log.Info("opened")
	log.Warn("the original may still run")
	log.With("osd", 2).Error("cannot read", "err", errors.New("disk full"), "path", "/mail/a\n\x1b[2J")
	const want = `pillarbox: warning: the original may still run
pillarbox: error: cannot read: disk full (osd 2, path /mail/a\n\x1b[2J)
`
	if got := stderr.String(); got != want {
		t.Errorf("printed\n%swant\n%s", got, want)
	}
}
