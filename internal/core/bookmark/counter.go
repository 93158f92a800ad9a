package bookmark

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"pillarbox/objstore/durable"
)

const advanceEvery = 5 * time.Second

// Counter is the bookmark of an OSD's directory. The monitors remember the last value that the
// OSD has reported, and refuse a start with a lower one.
type Counter struct {
	path  string
	value atomic.Uint64
}

// OpenCounter reads the counter of a directory. A new one has the value 1.
func OpenCounter(dir string) (*Counter, error) {
	c := &Counter{path: filepath.Join(dir, "bookmark")}
	text, err := os.ReadFile(c.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the OSD's bookmark: %w", err)
	}
	n, _ := strconv.ParseUint(string(text), 10, 63) // a damaged file counts as an old one
	c.value.Store(max(n, 1))
	return c, nil
}

// Value is on stable storage.
func (c *Counter) Value() uint64 { return c.value.Load() }

// Run advances the counter while the log position changes, until ctx ends.
func (c *Counter) Run(ctx context.Context, position func() uint64, log *slog.Logger) {
	for last := uint64(0); ; {
		select {
		case <-time.After(advanceEvery):
		case <-ctx.Done():
			return
		}
		now := position()
		if now == last {
			continue
		}
		if err := durable.Replace(c.path, strconv.AppendUint(nil, c.Value()+1, 10)); err != nil {
			log.Warn("cannot advance the OSD's bookmark; a rollback of its disk may go unnoticed", "err", err)
			continue
		}
		last = now
		c.value.Add(1)
	}
}
