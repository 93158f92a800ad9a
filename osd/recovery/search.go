package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/objstore"
)

// errNoGoodCopy means that every OSD that was asked responded, and that their
// data is not enough to repair the chunk.
var errNoGoodCopy = errors.New("no OSD has a good copy")

// search finds the data that repairs a damaged chunk. It fails with errNoGoodCopy
// only if each of the given OSDs has responded.
type search func(osds []int) error

// searchAll runs a search on all other OSDs of the map, the acting set first. Any
// of them may hold a copy that has yet to move. It fails with Corrupt if the chunk
// is lost, and with Unavailable if that is unknown.
func (r *Recoverer) searchAll(ctx context.Context, m *objstore.Map, id objstore.ChunkID, acting []int, find search) error {
	osds := append(r.otherOSDs(m, acting, true), r.otherOSDs(m, acting, false)...)
	err := find(osds)
	if errors.Is(err, errNoGoodCopy) {
		err = find(osds) // recovery may have moved a copy to an OSD that had responded already
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, errNoGoodCopy) {
		err = r.confirmLoss(ctx, m, id)
	}
	if err != nil {
		return unrepaired(id, err)
	}
	return fmt.Errorf("chunk %v is damaged here, and %w: %w", id, errNoGoodCopy, objstore.Corrupt)
}

// confirmLoss fails unless a search in map m has covered all OSDs, and a file needs the chunk.
func (r *Recoverer) confirmLoss(ctx context.Context, m *objstore.Map, id objstore.ChunkID) error {
	if i := slices.IndexFunc(m.OSDs, func(o objstore.OSDInfo) bool { return !o.Up && o.ID != r.opt.ID }); i >= 0 {
		return fmt.Errorf("osd.%d is down and may have a good copy", m.OSDs[i].ID)
	}
	switch referenced, err := r.referenced(ctx, m, []objstore.ChunkID{id}); {
	case err != nil:
		return err
	case !referenced[id]:
		return errors.New("no file uses it; it will be removed")
	case r.store.Map().Epoch != m.Epoch:
		return errors.New("the cluster map changed during the search for a good copy")
	}
	return nil
}

// unrepaired is the error of a failed repair that does not prove a loss. It hides the
// kind of its cause, because Corrupt would claim one.
func unrepaired(id objstore.ChunkID, cause error) error {
	return fmt.Errorf("repair chunk %v: %s: %w", id, cause.Error(), objstore.Unavailable)
}

// deniesCopy reports whether the error of a fetch is an OSD's response that it has no
// good copy. An OSD with a failed disk cannot tell, and responds with Unavailable.
func deniesCopy(err error) bool {
	return (errors.Is(err, objstore.NotFound) || errors.Is(err, objstore.Corrupt)) && !errors.Is(err, objstore.Unavailable)
}
