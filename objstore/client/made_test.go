package client

import (
	"runtime"
	"testing"
	"time"

	"pillarbox/objstore"
)

// TestQuestionBesideAChange: a question waits until the leader has heard of what was changed here. Of what
// is changed meanwhile it may not have, so the answer is not kept: an index would have its size of before.
func TestQuestionBesideAChange(t *testing.T) {
	c := &Client{}
	c.opt.Timeout = time.Minute
	c.now.Store(&epoch{Map: &objstore.Map{Pools: []objstore.Pool{{Kind: objstore.MetaPool, PGs: 1}}}})
	c.layout.Store(layoutOf(c.Map().Meta()))
	c.cache.on.Store(true)
	const vol = 7
	ino := objstore.VolumeRoot(vol)
	c.early.mu.Lock()
	pg := c.pg(ino)
	a := c.early.group(pg)
	c.early.lane(vol).untold = 1
	a.untold = []*said{{at: 1, change: objstore.SetAttr{Ino: ino}}}
	c.early.mu.Unlock()

	asked := make(chan question)
	go func() {
		q, err := c.question(t.Context(), ino)
		if err != nil {
			t.Error(err)
		}
		asked <- q
	}()
	for waits := false; !waits; runtime.Gosched() {
		c.early.mu.Lock()
		waits = len(a.waits) > 0
		c.early.mu.Unlock()
	}
	c.cache.begin(vol)
	c.early.mu.Lock()
	c.heardOf(a, 1)
	c.early.mu.Unlock()
	q := <-asked
	c.cache.mu.Lock()
	defer c.cache.mu.Unlock()
	if q.gen == q.of.gen {
		t.Error("what the leader answers would be kept")
	}
}
