package transfer

import (
	"context"
	"errors"

	"pillarbox/internal/core/bodycopy"
	"pillarbox/objstore"
	"pillarbox/osd/internal/engine"
)

// eachWanted passes the bodies that are yet to be fetched to fn, which returns how many it has
// handled. It stops after 0.
func (t *reception) eachWanted(ctx context.Context, fn func([]engine.StagedItem) (int, error)) (err error) {
	for after := engine.BeforeBodies; after != nil && err == nil; {
		err = t.turn(ctx, t.mgr.pulls.steps, func() error {
			var wanted []engine.StagedItem
			err := t.step(ctx, func() (err error) { wanted, err = t.stage.Wanted(after, maxBodies); return err })
			if after = nil; err != nil || len(wanted) == 0 {
				return err
			}
			n, err := fn(wanted)
			if n > 0 {
				after = wanted[n-1].Key
			}
			return err
		})
	}
	return err
}

// fetchBodies stages a non-empty prefix of some bodies, and returns its length.
func (t *reception) fetchBodies(ctx context.Context, wanted []engine.StagedItem) (int, error) {
	items := make([]engine.Item, len(wanted))
	for i, w := range wanted {
		items[i] = w.Item
	}
	bodies, err := fetchBodies(ctx, t.snap, items)
	if errors.Is(err, bodycopy.ErrLost) {
		return 1, t.step(ctx, func() error { return t.stage.Put(wanted[0], engine.LostBody(wanted[0]), nil) })
	}
	if err != nil {
		return 0, err
	}
	return len(bodies), t.step(ctx, func() (err error) {
		for i := 0; i < len(bodies) && err == nil; i++ {
			if len(bodies[i]) == 0 {
				err = t.remove(wanted[i])
			} else {
				err = t.put(wanted[i], remoteItem{Item: items[i], body: bodies[i]})
			}
		}
		return err
	})
}

// fetchPlanned fetches bodies in the order that the leader chooses. Some may remain wanted.
func (t *reception) fetchPlanned(ctx context.Context, planner Planner) error {
	err := t.eachWanted(ctx, func(wanted []engine.StagedItem) (int, error) {
		ids := make([]objstore.ChunkID, len(wanted))
		for i, w := range wanted {
			ids[i], _ = engine.BodyOfItem(w.Key)
		}
		var n int
		err := request(ctx, func(ctx context.Context) (err error) { n, err = planner.Plan(ctx, ids); return err })
		return n, err
	})
	for more := true; more && err == nil; {
		var ids []objstore.ChunkID
		// Outside a turn, because it waits for other transfers.
		err = request(ctx, func(ctx context.Context) (err error) { ids, more, err = planner.Ready(ctx); return err })
		if err == nil && len(ids) > 0 {
			err = t.turn(ctx, t.mgr.pulls.fetches, func() error { return t.fetchReady(ctx, ids) })
		}
	}
	return err
}

func (t *reception) fetchReady(ctx context.Context, ids []objstore.ChunkID) error {
	wanted := make([]engine.StagedItem, len(ids))
	err := t.step(ctx, func() (err error) {
		base, release := t.mgr.eng.HoldSnapshot()
		defer release()
		for i := 0; i < len(ids) && err == nil; i++ {
			wanted[i], err = base.WantedBody(t.g.ID(), ids[i])
		}
		return err
	})
	if err == nil {
		_, err = t.fetchBodies(ctx, wanted)
	}
	return err
}
