package scrub

import (
	"cmp"
	"context"
)

// DatabaseVerifier is a Store that can also verify the files of its database.
type DatabaseVerifier interface {
	// VerifyDatabase calls done with the size of each file that it has verified.
	VerifyDatabase(done func(bytes int) error) error
}

func (p *pass) verifyDatabase(ctx context.Context) error {
	db, ok := p.s.store.(DatabaseVerifier)
	if !ok {
		return nil
	}
	return db.VerifyDatabase(func(bytes int) error {
		return cmp.Or(ctx.Err(), p.pace(ctx, int64(bytes)))
	})
}
