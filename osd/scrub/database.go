package scrub

import (
	"context"
	"time"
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
		if !p.scheduled {
			return ctx.Err()
		}
		return p.s.sleep(ctx, time.Duration(bytes)*time.Second/scheduledRate)
	})
}
