package mirror

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

const (
	readTime   = time.Minute // for one request to an open snapshot
	bodyBatch  = 1024        // IDs in one request
	bodyPrefix = 0xff        // starts the item of a small body; see osd.Snapshot
)

// remoteVolume is a volume in a leader's snapshot. It implements ship.LiveVolume.
type remoteVolume struct {
	snap    *groupSnapshot
	id      objstore.VolumeID
	stamp   volume.Stamp
	at      osd.Entry          // Log continues after it
	observe func(volume.Write) // sees the writes of Keys and Log
}

func (v *remoteVolume) prefix() []byte { return binary.BigEndian.AppendUint32(nil, uint32(v.id)) }

// items calls fn with the items that follow after and have a prefix.
func (v *remoteVolume) items(ctx context.Context, prefix, after []byte, fn func(osd.Item) error) error {
	for last := append(slices.Clone(prefix), 0xff); ; {
		short, cancel := context.WithTimeout(ctx, readTime)
		items, more, err := v.snap.Items(short, after, last)
		cancel()
		if err != nil {
			return leaderError{err}
		}
		for _, it := range items {
			if bytes.Compare(it.Key, after) <= 0 || !bytes.HasPrefix(it.Key, prefix) {
				return v.snap.invalid(fmt.Sprintf("key %x out of order", it.Key))
			}
			if err := fn(it); err != nil {
				return err
			}
			after = it.Key
		}
		if !more {
			return nil
		}
		if len(items) == 0 {
			return v.snap.invalid("an empty page")
		}
	}
}

// scan passes the keys only to observe.
func (v *remoteVolume) scan(ctx context.Context) error {
	return v.Keys(ctx, func(volume.Write) error { return nil })
}

func (v *remoteVolume) Keys(ctx context.Context, fn func(volume.Write) error) error {
	return v.items(ctx, v.prefix(), v.prefix(), func(it osd.Item) error {
		w := volume.Write{Key: it.Key, Value: append([]byte{}, it.Value...)} // nil would delete the key
		v.observe(w)
		return fn(w)
	})
}

func (v *remoteVolume) BodyIDs(ctx context.Context, fn func(objstore.ChunkID) error) error {
	first := append([]byte{bodyPrefix}, volume.BodyKey(objstore.ChunkID{Ino: objstore.MakeIno(v.id, 0)})...)
	return v.items(ctx, append([]byte{bodyPrefix}, v.prefix()...), first, func(it osd.Item) error {
		id, ok := volume.ParseBodyKey(it.Key[1:])
		if !ok {
			return v.snap.invalid(fmt.Sprintf("the malformed body %x", it.Key))
		}
		return fn(id)
	})
}

func (v *remoteVolume) Bodies(ctx context.Context, ids []objstore.ChunkID) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	ids = ids[:min(len(ids), bodyBatch)]
	bodies, err := v.snap.Bodies(ctx, ids)
	if err != nil {
		return nil, leaderError{err}
	}
	if len(bodies) == 0 || len(bodies) > len(ids) {
		return nil, v.snap.invalid(fmt.Sprintf("%d bodies for a request of %d", len(bodies), len(ids)))
	}
	return bodies, nil
}

func (v *remoteVolume) Log(ctx context.Context, fn func(volume.Delta) error) error {
	for prefix := v.prefix(); ; {
		c, err := v.snap.leaders.changesAfter(ctx, v.snap.pg, v.snap.splits, v.at)
		if err != nil {
			return leaderError{err}
		}
		var own volume.Delta
		for _, w := range c.Delta {
			if bytes.HasPrefix(w.Key, prefix) {
				v.observe(w)
				own = append(own, volume.Write{Key: bytes.Clone(w.Key), Value: bytes.Clone(w.Value)}) // releases the rest of the response
			}
		}
		v.at = c.Last
		if err := fn(own); err != nil || !c.More {
			return err
		}
	}
}
