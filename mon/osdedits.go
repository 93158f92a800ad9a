package mon

import (
	"context"
	"errors"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

// Every member processes each new map. OSDs that start or stop together therefore
// share one epoch, and a larger cluster waits longer between two such epochs.
const (
	editPausePerOSD = 2 * time.Millisecond
	maxEditPause    = 2 * time.Second // well below the time limit of a call
)

// osdEdit is a change of the map that an OSD has requested.
type osdEdit struct {
	ctx   context.Context
	apply func(*objstore.Map) error

	done   chan struct{} // closed when the rest is set
	result *objstore.Map
	err    error
}

// updateTogether is Update, but concurrent calls share an epoch. If apply fails, it must
// leave the map unchanged.
func (m *Monitor) updateTogether(ctx context.Context, apply func(*objstore.Map) error) (*objstore.Map, error) {
	e := &osdEdit{ctx: ctx, apply: apply, done: make(chan struct{})}
	select {
	case m.edits <- e:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-m.run.Done():
		return nil, ErrClosed
	}
	if err := wait.For(ctx, e.done); err != nil {
		return nil, err
	}
	if e.err != nil {
		return nil, e.err
	}
	return e.result.Clone(), nil
}

// runEdits serves updateTogether until the monitor closes.
func (m *Monitor) runEdits() {
	for {
		batch := m.nextEdits()
		if batch == nil {
			return
		}
		m.commitEdits(batch)
		var pause time.Duration
		for _, e := range batch {
			if e.err == nil {
				pause = min(time.Duration(len(e.result.OSDs))*editPausePerOSD, maxEditPause)
			}
			close(e.done)
		}
		if wait.Sleep(m.run, pause) != nil {
			return
		}
	}
}

// nextEdits waits for an edit, and returns all that are waiting. It returns nil after Close.
func (m *Monitor) nextEdits() (batch []*osdEdit) {
	select {
	case e := <-m.edits:
		batch = append(batch, e)
	case <-m.run.Done():
		return nil
	}
	for {
		select {
		case e := <-m.edits:
			batch = append(batch, e)
		default:
			return batch
		}
	}
}

var errNoEdits = errors.New("all edits have failed")

// commitEdits sets the results of a batch. It gives up when all callers have.
func (m *Monitor) commitEdits(batch []*osdEdit) {
	ctx, cancel := context.WithCancel(m.run)
	defer cancel()
	m.watches.Go(func() {
		defer cancel()
		for _, e := range batch {
			if wait.For(ctx, e.ctx.Done()) != nil {
				return
			}
		}
	})
	cm, err := m.Update(ctx, func(cm *objstore.Map) error {
		outcome := errNoEdits
		for _, e := range batch {
			if e.err = e.ctx.Err(); e.err == nil {
				e.err = e.apply(cm)
			}
			if e.err == nil {
				outcome = nil
			}
		}
		return outcome
	})
	if errors.Is(err, errNoEdits) {
		return
	}
	for i, e := range batch {
		switch {
		case err == nil:
			e.result = cm
		case e.ctx.Err() != nil:
			e.err = e.ctx.Err()
		case len(batch) == 1 || errors.Is(err, objstore.Unavailable):
			e.err = err
		default: // an edit that makes the map invalid must not fail the others
			m.commitEdits(batch[i : i+1])
		}
	}
}
