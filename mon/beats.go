package mon

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"time"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/expiring"
)

// Beats stores the reports of one OSD's connection. A report expires unless another follows.
type Beats struct {
	m     *Monitor
	osd   int
	key   string
	entry *expiring.Entry

	last   *Report // as stored; a pointer keeps Beats comparable
	stored time.Time
}

// BeginBeats notes that an OSD has connected.
func (m *Monitor) BeginBeats(ctx context.Context, id int) (*Beats, error) {
	if err := m.confirmQuorum(ctx); err != nil {
		return nil, fmt.Errorf("heartbeat of osd.%d: %w", id, m.cause(err))
	}
	key := prefixBeat + strconv.Itoa(id)
	return &Beats{m: m, osd: id, key: key, entry: m.beats.Open(key)}, nil
}

// Renew handles a heartbeat without a report.
func (b *Beats) Renew(ctx context.Context) error {
	if err := b.entry.Renew(ctx); err != nil {
		return fmt.Errorf("%s: %w", b.key, b.m.cause(err))
	}
	return nil
}

// Beat handles a heartbeat. It retains the maps and slices of the report.
func (b *Beats) Beat(ctx context.Context, r Report) error {
	if err := b.Renew(ctx); err != nil {
		return err
	}
	if r.Stopping {
		if err := b.markDown(ctx, r.Run); err != nil {
			return err
		}
	}
	if !b.due(r) {
		return nil
	}
	encoded, err := json.Marshal(r)
	if err != nil {
		return err
	}
	bookmark, err := b.bookmarkWrites(ctx, r)
	if err == nil {
		err = b.entry.Set(ctx, db.Seal(b.key, encoded), bookmark...)
	}
	if err != nil {
		b.last = nil
		return fmt.Errorf("%s: %w", b.key, b.m.cause(err))
	}
	b.last, b.stored = &r, time.Now()
	return nil
}

// due reports whether a report must be stored now. Even an unchanged one is stored again
// after a while, because a late write of the OSD's previous monitor can have replaced it.
func (b *Beats) due(r Report) bool {
	switch age := time.Since(b.stored); {
	case b.last == nil:
		return true
	case age < b.m.decoded.counterDelay():
		return !reflect.DeepEqual(withoutCounters(r), withoutCounters(*b.last))
	case age < jitterDelay:
		return !reflect.DeepEqual(withoutJitter(r), withoutJitter(*b.last))
	}
	return true
}

// End notes that the connection has ended. That alone does not mark the OSD down,
// because it may use another monitor by now.
func (b *Beats) End(ctx context.Context) {
	_ = b.entry.Close(ctx) // otherwise the report expires
}
