package rescue

import (
	"context"
	"log/slog"
)

// Log returns the logger for the stores of a rescue. It lowers the errors about single chunks to
// debug messages: a rescue expects damaged copies, and Report.Failed lists each file that has no good one.
func Log(log *slog.Logger) *slog.Logger { return slog.New(quietChunks{log.Handler()}) }

type quietChunks struct{ slog.Handler }

func (h quietChunks) Handle(ctx context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "chunk" {
			r.Level = slog.LevelDebug
		}
	}
	if !h.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h quietChunks) WithAttrs(attrs []slog.Attr) slog.Handler {
	return quietChunks{h.Handler.WithAttrs(attrs)}
}

func (h quietChunks) WithGroup(name string) slog.Handler {
	return quietChunks{h.Handler.WithGroup(name)}
}
