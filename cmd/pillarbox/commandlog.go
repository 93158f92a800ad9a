package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/host/service"
)

// errorLog is the log of a command that is not a daemon.
func errorLog(c *cli.Context) *slog.Logger { return commandLog(c.App.ErrWriter, slog.LevelError) }

// warningLog is errorLog with the warnings.
func warningLog(c *cli.Context) *slog.Logger { return commandLog(c.App.ErrWriter, slog.LevelWarn) }

func commandLog(stderr io.Writer, least slog.Level) *slog.Logger {
	return slog.New(messageHandler{stderr: stderr, least: least, writing: new(sync.Mutex)})
}

// messageHandler prints warnings and errors like a command's own messages.
type messageHandler struct {
	stderr  io.Writer
	least   slog.Level
	attrs   []slog.Attr
	writing *sync.Mutex
}

func (h messageHandler) Enabled(_ context.Context, level slog.Level) bool { return level >= h.least }

func (h messageHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Concat(h.attrs, attrs)
	return h
}

func (h messageHandler) WithGroup(string) slog.Handler { return h }

func (h messageHandler) Handle(_ context.Context, r slog.Record) error {
	text, kind := r.Message, "warning"
	if r.Level >= slog.LevelError {
		kind = "error"
	}
	var details []string
	for _, a := range slices.AppendSeq(slices.Clone(h.attrs), r.Attrs) {
		if a.Key == "err" {
			text += ": " + a.Value.Resolve().String()
		} else {
			details = append(details, a.Key+" "+a.Value.Resolve().String())
		}
	}
	if len(details) > 0 {
		text += " (" + strings.Join(details, ", ") + ")"
	}
	h.writing.Lock()
	defer h.writing.Unlock()
	_, err := fmt.Fprintf(h.stderr, "%spillarbox: %s: %s\n", service.Priority(h.stderr, r.Level), kind, terminal.Escape(text))
	return err
}
