package verify

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/volume"
	"pillarbox/osd"
)

// maxAttempts bounds the comparisons that background clean-up may invalidate.
const maxAttempts = 5

// digest is a state reduced to hashes of its keys and values.
type digest struct {
	seed maphash.Seed
	keys map[[16]byte]uint64
}

func hashKey(key []byte) [16]byte {
	sum := sha256.Sum256(key)
	return [16]byte(sum[:16])
}

func (d *digest) apply(delta volume.Delta) error {
	for _, w := range delta {
		if w.Value == nil {
			delete(d.keys, hashKey(w.Key))
		} else {
			d.keys[hashKey(w.Key)] = maphash.Bytes(d.seed, w.Value)
		}
	}
	return nil
}

// differences counts the keys in which an OSD's state differs.
func (d *digest) differences(ctx context.Context, o *osd.OSD) (n int, err error) {
	unseen := maps.Clone(d.keys)
	err = o.Picture(ctx, func(uint64) error { return nil }, func(w volume.Write) error {
		if id, body := volume.ParseBodyKey(w.Key); body && w.Value == nil {
			return fmt.Errorf("cannot compare chunk %v, which is damaged in the store; see 'pillarbox health detail': %w", id, objstore.Corrupt)
		}
		key := hashKey(w.Key)
		if value, ok := unseen[key]; !ok || value != maphash.Bytes(d.seed, w.Value) {
			n++
		}
		delete(unseen, key)
		return nil
	})
	return n + len(unseen), err
}

// compareShipped reads everything that a single-node store shipped to the pool,
// and compares it with the store.
func (v *verifier) compareShipped(ctx context.Context, store pool.Store) error {
	local := v.s.Local
	if local == nil || local.Shipping.Shipper() == nil || local.Shipping.Pool.ID != v.pool.ID {
		return nil
	}
	for attempt := 1; ; attempt++ {
		if err := local.Shipping.Shipper().Settle(ctx); err != nil {
			return err
		}
		position := local.OSD.LoggedTo()
		found, _, err := shipping.Find(ctx, store, v.opt.KeyFile)
		if err != nil {
			return err
		}
		shipped := &digest{maphash.MakeSeed(), map[[16]byte]uint64{}}
		if err := found.Read(ctx, shipped.apply, func(int64, int64) {}); err != nil {
			return fmt.Errorf("verify the shipped data: %w", err)
		}
		n, err := shipped.differences(ctx, local.OSD)
		if err != nil {
			return err
		}
		if n > 0 && attempt < maxAttempts {
			if newer, _, err := local.OSD.ReadLog(position, local.OSD.LoggedTo(), 1<<20); len(newer) > 0 || errors.Is(err, objstore.NotFound) {
				continue
			}
		}
		maps.Copy(v.referenced, found.Names())
		v.shipped, v.Compared, v.ShippedKeys = found, true, len(shipped.keys)
		if n > 0 {
			return fmt.Errorf("the data shipped to pool %s does not match the store: %s %s", v.pool.Name, plural.Of(n, len(shipped.keys), "key", "keys"), plural.Word(n, "differs", "differ"))
		}
		return nil
	}
}
