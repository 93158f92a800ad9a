package top

import (
	"context"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/leader"
)

// tree implements objstore.Tree with peeks at the leaders.
type tree struct {
	cm      *objstore.Map
	connect func(osd int) (Daemon, error)
	unknown []UnknownOSD
}

func (t tree) GetAttr(ctx context.Context, ino objstore.Ino) (a objstore.Attr, err error) {
	err = t.ask(ctx, ino, func(d Daemon, pg uint32) (err error) {
		a, err = d.GetAttr(objstore.WithPeek(ctx), pg, ino)
		return err
	})
	return a, err
}

func (t tree) ReadDir(ctx context.Context, dir objstore.Ino, after uint64, limit int, attrs bool) (page []objstore.DirEntry, err error) {
	err = t.ask(ctx, dir, func(d Daemon, pg uint32) (err error) {
		page, _, err = d.ReadDir(objstore.WithPeek(ctx), pg, dir, after, limit, attrs)
		return err
	})
	return page, err
}

// ask skips the OSDs that have just failed to respond.
func (t tree) ask(ctx context.Context, ino objstore.Ino, request func(d Daemon, pg uint32) error) error {
	pg := t.cm.Group(ino.Volume())
	_, err := leader.Ask(ctx, t.cm, pg, -1, func(id int) error {
		if slices.ContainsFunc(t.unknown, func(o UnknownOSD) bool { return o.ID == id }) {
			return objstore.Unavailable
		}
		d, err := t.connect(id)
		if err != nil {
			return err
		}
		return request(d, pg)
	})
	return err
}
