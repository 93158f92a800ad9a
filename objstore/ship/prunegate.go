package ship

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// A prune that cannot write a lock can still delete, so it excludes backups by deleting an object.
// A location has the objects gateFrame and gateOpen. With only the first, its gate is closed.
//
//	The prune      closes the gate. Before each batch it checks that there is no lock, and that the gate
//	               is still closed. The check and the batch together take at most unlockedTime.
//	A lock holder  looks at the gate after it has written its lock. If the gate is closed, it waits
//	               for gateWait, and opens it.
//
// A holder that finds the gate open has written its lock before the prune's first check. One that finds it closed
// has let the last batch end. The opened gate then stops the prune, even after the lock is gone.

const (
	gatePrefix = "gate/"
	gateFrame  = gatePrefix + "frame" // never deleted
	gateOpen   = gatePrefix + "open"

	unlockedTime = time.Minute
	gateWait     = 2 * unlockedTime // the rest is for a deletion that is still under way at the provider
)

// gate says which of its objects a location has.
type gate struct{ frame, open bool }

func (g gate) closed() bool { return g.frame && !g.open }

func readGate(ctx context.Context, store pool.Store) (g gate, _ error) {
	err := eachBelow(ctx, store, gatePrefix, func(o pool.Object) {
		g.frame = g.frame || o.Name == gateFrame
		g.open = g.open || o.Name == gateOpen
	})
	return g, err
}

// passGate returns once no prune deletes without a lock. The caller holds the lock.
func passGate(ctx context.Context, store pool.Store) error {
	switch g, err := readGate(ctx, store); {
	case err != nil:
		return err
	case g.closed():
		if err := wait.Sleep(ctx, gateWait); err != nil {
			return err
		}
		return touch(ctx, store, gateOpen)
	case g.frame:
		return nil
	}
	err := touch(ctx, store, gateOpen)
	if err == nil {
		err = touch(ctx, store, gateFrame)
	}
	if errors.Is(err, objstore.NoSpace) { // no prune deletes without a lock where there is no gate
		return nil
	}
	return err
}

// closeGate fails with NoSpace if the location has no gate.
func closeGate(ctx context.Context, store pool.Store) error {
	g, err := readGate(ctx, store)
	if err != nil {
		return err
	}
	if !g.frame {
		return fmt.Errorf("the location is too full for a lock, and this release has not used it yet; raise its quota for one prune: %w", objstore.NoSpace)
	}
	return discard.Markers.Remove(ctx, store, []string{gateOpen})
}
