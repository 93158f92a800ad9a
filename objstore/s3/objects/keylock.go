package objects

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
)

// WithKey runs fn while no gateway changes the key's versions. Once started, fn is not
// canceled. A bucket without versioning needs no lock: each change is one atomic step.
func (b *Bucket) WithKey(ctx context.Context, key string, fn func(context.Context) error) error {
	if !b.Versioned() {
		return fn(ctx)
	}
	return b.exclusive(ctx, key, fn)
}

// exclusive runs fn under a lock that all gateways respect.
func (b *Bucket) exclusive(ctx context.Context, key string, fn func(context.Context) error) error {
	run := func(ctx context.Context) error { return fn(context.WithoutCancel(ctx)) }
	sum := sha256.Sum256([]byte(key))
	return b.NS.Exclusive(ctx, b.Dir, binary.BigEndian.Uint64(sum[:])>>1, run)
}

// RefreshVersioning rereads the versioning state, which may change during a long
// upload or lifecycle round.
func (b *Bucket) RefreshVersioning(ctx context.Context) error {
	var rec struct {
		Versioning string `json:"versioning"`
	}
	if !b.Own {
		return nil
	}
	ok, err := ReadRecord(ctx, b.NS, b.Dir, BucketAttr, &rec)
	if ok {
		b.Rec.Versioning = rec.Versioning
	}
	return err
}
