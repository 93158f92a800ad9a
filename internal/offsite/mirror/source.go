package mirror

import (
	"context"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

var _ ship.Source = (*Mirror)(nil)

// maxRound bounds what is shipped at once, in bytes of log: an object has to hold it.
const maxRound = 128 << 20

// end is where a round ended in the log.
type end struct {
	at   uint64
	asOf time.Time // all that was committed then is there
}

// ended notes the end of a round.
func (m *Mirror) ended(e end) {
	m.endMu.Lock()
	defer m.endMu.Unlock()
	if n := len(m.ends); n > 0 && m.ends[n-1].at == e.at {
		m.ends[n-1] = e
		return
	}
	m.ends = append(m.ends, e)
}

// LoggedTo implements ship.Source: it is where the last round ended.
func (m *Mirror) LoggedTo() uint64 {
	m.endMu.Lock()
	defer m.endMu.Unlock()
	if len(m.ends) == 0 {
		return 0
	}
	return m.ends[len(m.ends)-1].at
}

// KeepLog implements ship.Source.
func (m *Mirror) KeepLog(from uint64) {
	m.endMu.Lock()
	for len(m.ends) > 1 && m.ends[1].at <= from {
		m.ends = m.ends[1:]
	}
	m.shipped = from
	m.endMu.Unlock()
	m.o.KeepLog(from)
}

// Shipped says when all that was committed then was shipped; zero: that is not known.
func (m *Mirror) Shipped() time.Time {
	m.endMu.Lock()
	defer m.endMu.Unlock()
	if len(m.ends) == 0 || m.ends[0].at > m.shipped || m.Forked() != nil {
		return time.Time{}
	}
	return m.ends[0].asOf
}

// ReadLog implements ship.Source. It reads whole rounds, one at least, for what goes
// outside at once is there whole or not at all. NotFound also if that is too much:
// then a new checkpoint does instead.
func (m *Mirror) ReadLog(from, upTo uint64, room int) ([]volume.Delta, uint64, error) {
	m.endMu.Lock()
	end := uint64(0)
	for _, e := range m.ends {
		if e.at > from && e.at <= upTo && (end == 0 || e.at-from <= uint64(room)) {
			end = e.at
		}
	}
	m.endMu.Unlock()
	if end == 0 { // a round of before this start
		end = upTo
	}
	if end > from+maxRound {
		return nil, from, fmt.Errorf("log batch of %d bytes is too large: %w", end-from, objstore.NotFound)
	}
	var all []volume.Delta
	for {
		some, next, err := m.o.ReadLog(from, end, room)
		if all = append(all, some...); err != nil || next >= end || next == from {
			return all, next, err
		}
		from = next
	}
}

// Picture implements ship.Source: it is of the end of a round. It needs Run if the copy omits small bodies.
func (m *Mirror) Picture(ctx context.Context, begin func(from uint64) error, fn func(volume.Write) error) error {
	return m.PictureExcept(ctx, begin, fn, func(objstore.ChunkID) bool { return false })
}

// PictureExcept is Picture without the small bodies that skip selects.
func (m *Mirror) PictureExcept(ctx context.Context, begin func(from uint64) error, fn func(volume.Write) error, skip func(objstore.ChunkID) bool) error {
	if !m.o.OmitsBodies() {
		return m.betweenRounds(begin, func(begin func(uint64) error) error { return m.o.PictureExcept(ctx, begin, fn, skip) })
	}
	bodies := &bodyFetcher{m: m, emit: fn, skip: skip}
	err := m.betweenRounds(begin, func(begin func(uint64) error) error {
		return m.o.Outline(ctx, begin, fn, func(id objstore.ChunkID, length uint32) error { return bodies.add(ctx, id, length) })
	})
	if err != nil {
		return err
	}
	return bodies.finish(ctx)
}

// Outline is osd.OSD.Outline at the end of a round.
func (m *Mirror) Outline(ctx context.Context, begin func(from uint64) error, key func(volume.Write) error, body func(objstore.ChunkID, uint32) error) error {
	return m.betweenRounds(begin, func(begin func(uint64) error) error { return m.o.Outline(ctx, begin, key, body) })
}

// betweenRounds calls read, and delays the next round until read has called begin.
func (m *Mirror) betweenRounds(begin func(from uint64) error, read func(begin func(uint64) error) error) error {
	m.mu.Lock()
	begun := false
	defer func() {
		if !begun {
			m.mu.Unlock()
		}
	}()
	return read(func(from uint64) error {
		defer m.mu.Unlock()
		begun = true
		if err := m.Forked(); err != nil {
			return err
		}
		return begin(from)
	})
}
