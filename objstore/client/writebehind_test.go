package client

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/writebehind"
	"pillarbox/objstore/volume"
)

// stalledLeader surrounds a queue. It receives a batch only when proceed is closed.
type stalledLeader struct {
	queueEnv
	stream  writebehind.Stream
	proceed chan struct{}
}

func (l *stalledLeader) Stream(uint32) *writebehind.Stream  { return &l.stream }
func (l *stalledLeader) Sync(context.Context, uint32) error { return nil }

func (l *stalledLeader) Execute(*writebehind.Stream, uint64, objstore.Change, int64) (volume.Foreseen, error) {
	return volume.Foreseen{}, nil
}

func (l *stalledLeader) ToLeader(ctx context.Context, _ uint32, op func(context.Context, writebehind.Leader) error) error {
	<-l.proceed
	return op(ctx, l)
}

func (l *stalledLeader) ApplyMade(_ context.Context, _ uint32, _ objstore.Request, list []objstore.Made, _ objstore.Promise, ordered func([]objstore.Outcome)) error {
	ordered(make([]objstore.Outcome, len(list)))
	return nil
}

// A read waits until the leader has the local changes. The leader may lack a change that begins
// during that wait, so the response must not be cached: an index file would have its old size.
func TestReadBesideAChangeIsNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const vol = 7
		ctx, ch := t.Context(), objstore.SetAttr{Ino: objstore.VolumeRoot(vol)}
		c := &Client{}
		c.layout.Store(layoutOf(&objstore.Pool{PGs: 1}))
		c.cache.on.Store(true)
		leader := &stalledLeader{queueEnv: queueEnv{c}, proceed: make(chan struct{})}
		c.queue = writebehind.New(ctx, writebehind.Config{
			InitialGroups: 1, Session: leader, Cache: leader, Router: leader, Log: slog.New(slog.DiscardHandler),
			WithTimeout: context.WithCancel, Go: c.start, Stop: ctx.Done(),
		})
		req, err := c.queue.Begin(ctx, ch, objstore.Committed)
		if err != nil {
			t.Fatal(err)
		}
		req.Prepare(0, 0)
		req.Finish(objstore.Result{Next: 2}, nil) // grants the delegation
		if _, handled, err := c.queue.Execute(ctx, ch, objstore.Ordered); !handled || err != nil {
			t.Fatalf("the change was not executed locally: %v", err)
		}

		asked := make(chan question, 1)
		go func() {
			q, err := c.question(ctx, ch.Ino)
			if err != nil {
				t.Error(err)
			}
			asked <- q
		}()
		synctest.Wait()
		if len(asked) > 0 {
			t.Error("the read did not wait for the unsent change")
		}
		c.cache.begin(vol)
		close(leader.proceed)
		if q := <-asked; q.gen == q.of.gen {
			t.Error("the leader's response would be cached")
		}
	})
}
