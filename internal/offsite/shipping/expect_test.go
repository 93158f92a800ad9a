package shipping

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestJobThatIsConfiguredLaterIsExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, sent := time.Now(), ""
		mons := func(_ context.Context, words []string, _ map[string]string, _ any) error {
			sent += strings.Join(words, " ")
			return nil
		}
		ExpectBackups(t.Context(), mons, func() bool { return time.Since(began) >= time.Hour }, slog.New(slog.DiscardHandler))
		if took := time.Since(began); sent != "backup report expected" || took != time.Hour {
			t.Errorf("sent %q after %v", sent, took)
		}
	})
}
