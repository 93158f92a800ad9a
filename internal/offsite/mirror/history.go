package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"sync"

	"pillarbox/internal/offsite"
	"pillarbox/internal/siteapi"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/ship"
	"pillarbox/osd"
)

// history holds the bookmark that the mirror has advanced in each group; see package bookmark.
type history struct {
	Lane   uint32            `json:"lane"`
	Counts map[uint32]uint64 `json:"counts"`

	path  string
	mu    sync.Mutex // a leaf
	dirty bool
}

// CheckHistory makes the mirror stop for good when the cluster has lost changes that it has
// copied. The bookmarks are saved in a file. Call it before the first round.
func (m *Mirror) CheckHistory(path string) error {
	m.history = &history{path: path, Lane: siteapi.FirstShipperLane | rand.Uint32(), Counts: map[uint32]uint64{}}
	text, err := os.ReadFile(path)
	if err == nil {
		err = durable.UnmarshalJSON(text, m.history)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w; delete the file, unless the cluster has gone back in time", path, err)
	}
	return nil
}

// Forked returns ship.ErrAhead once the mirror has stopped.
func (m *Mirror) Forked() error {
	if m.forked.Load() {
		return ship.ErrAhead
	}
	return nil
}

// checkBookmark is offsite.Source.Bookmark with the saved count.
func (m *Mirror) checkBookmark(ctx context.Context, cm *objstore.Map, pg uint32, read osd.Entry) error {
	h := m.history
	if h == nil {
		return nil
	}
	h.mu.Lock()
	have := h.Counts[pg]
	h.mu.Unlock()
	if !cm.Allows(objstore.FeatureHistory) { // no command disables it
		m.forked.CompareAndSwap(false, have > 0)
		return m.Forked()
	}
	count, err := m.Bookmark(ctx, cm, pg, h.Lane, have, read)
	h.mu.Lock()
	defer h.mu.Unlock()
	if errors.Is(err, offsite.ErrForked) {
		m.forked.Store(true)
	} else if err == nil && count > have {
		h.Counts[pg], h.dirty = count, true
	}
	return cmp.Or(m.Forked(), err)
}

// save precedes the end of a round, and so the shipping of its changes.
func (h *history) save() error {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.dirty {
		return nil
	}
	text, err := json.Marshal(h)
	if err == nil {
		err = durable.Replace(h.path, durable.AddChecksum(text))
	}
	h.dirty = err != nil
	return err
}
