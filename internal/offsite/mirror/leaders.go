package mirror

import (
	"context"
	"sync/atomic"

	"pillarbox/internal/leader"
	"pillarbox/internal/siteapi"
	"pillarbox/objstore"
	"pillarbox/osd"
	"pillarbox/osd/osdrpc"
)

// source is an OSD of the cluster.
type source interface {
	Changes(ctx context.Context, pg uint32, after osd.Entry) (osd.Changed, error)
	OpenState(ctx context.Context, pg uint32) (osd.Snapshot, error)
	State(ctx context.Context, pg uint32, take func(osd.GroupPiece) error) error
	ReadChunk(ctx context.Context, pg uint32, id objstore.ChunkID, off uint32, p []byte) error
	Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (objstore.Result, error)
	Site() siteapi.Service
}

// leaders finds the leaders of a cluster's placement groups.
type leaders struct {
	dial func(id int) (source, error)
	now  atomic.Pointer[objstore.Map]
	last leader.Cache
}

func newLeaders(conns *osdrpc.Conns, cm *objstore.Map) *leaders {
	l := &leaders{dial: func(id int) (source, error) { return conns.Conn(id) }}
	l.now.Store(cm)
	return l
}

// Map returns the cluster map in use.
func (l *leaders) Map() *objstore.Map { return l.now.Load() }

// SetMap installs a newer cluster map.
func (l *leaders) SetMap(cm *objstore.Map) { l.now.Store(cm) }

// ask sends a request to a group's leader, which it looks for among the members.
func (l *leaders) ask(ctx context.Context, pg uint32, request func(source) error) error {
	return l.last.Ask(ctx, l.Map(), pg, func(id int) error {
		conn, err := l.dial(id)
		if err != nil {
			return err
		}
		return request(conn)
	})
}

// changesAfter requests the changes that follow an entry of a group.
func (l *leaders) changesAfter(ctx context.Context, pg uint32, splits int, after osd.Entry) (c osd.Changed, err error) {
	err = l.ask(ctx, pg, func(leader source) (err error) {
		short, cancel := context.WithTimeout(objstore.WithSplits(ctx, splits), askTime)
		defer cancel()
		c, err = leader.Changes(short, pg, after)
		return err
	})
	return c, err
}
