package client

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client/internal/lease"
	"pillarbox/objstore/client/internal/lockmgr"
	"pillarbox/objstore/client/internal/metacache"
	"pillarbox/objstore/client/internal/writebehind"
	"pillarbox/objstore/volume"
)

// stalledLeader surrounds a queue. It receives a batch only when proceed is closed.
type stalledLeader struct {
	queueEnv
	stream  lease.Stream
	proceed chan struct{}
}

func (l *stalledLeader) Stream(uint32) *lease.Stream        { return &l.stream }
func (l *stalledLeader) Sync(context.Context, uint32) error { return nil }

func (l *stalledLeader) Execute(*lease.Stream, uint64, objstore.Change, int64) (volume.Foreseen, error) {
	return volume.Foreseen{}, nil
}

func (l *stalledLeader) ToLeader(ctx context.Context, _ uint32, op func(context.Context, writebehind.Leader, uint64) error) error {
	<-l.proceed
	return op(ctx, l, 0)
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
		c := &Client{cache: metacache.New(1 << 20), locks: lockmgr.New(lockmgr.Config{})}
		c.life, c.writing = ctx, ctx
		c.leases = newSession(c, &objstore.Pool{PGs: 1})
		c.cache.SetEnabled(true)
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
		if _, handled, err := c.queue.Execute(ctx, ch, objstore.Ordered, lease.Pin{}); !handled || err != nil {
			t.Fatalf("the change was not executed locally: %v", err)
		}

		asked := make(chan metacache.Ticket, 1)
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
		c.cache.BeginChange(vol)
		close(leader.proceed)
		leader.stream.Renew(time.Now())
		c.cache.StoreAttr(<-asked, &leader.stream, objstore.Attr{Ino: ch.Ino})
		if _, cached := c.cache.Attr(ch.Ino); cached {
			t.Error("the leader's response is cached")
		}
	})
}
