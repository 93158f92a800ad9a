package objects

import (
	"context"
	"time"
)

// Conditions are those of a request that writes.
type Conditions struct {
	Match, NoneMatch string
	Size             int64 // -1: any
	Modified         time.Time
	Removing         bool
}

func (c Conditions) isEmpty() bool {
	return c.Match == "" && c.NoneMatch == "" && c.Size < 0 && c.Modified.IsZero()
}

func (c Conditions) check(b *Bucket, ctx context.Context, cur *Version) error {
	if c.isEmpty() {
		return nil
	}
	exists := cur != nil && !cur.Marker
	if exists {
		if _, err := b.ETag(ctx, cur); err != nil {
			return err
		}
	} else if c.Match != "" || c.Size >= 0 || !c.Modified.IsZero() {
		switch {
		case !c.Removing:
			return Fail("NoSuchKey")
		case cur == nil || c.Match == "*":
			return nil // there is nothing to remove, whatever it was to be
		}
		return Fail("PreconditionFailed")
	}
	switch {
	case c.Match != "" && !cur.matches(c.Match, cur.KnownETag()),
		c.NoneMatch != "" && exists && cur.matches(c.NoneMatch, cur.KnownETag()),
		c.Size >= 0 && uint64(c.Size) != cur.Attr.Size,
		!c.Modified.IsZero() && !cur.Modified().Truncate(time.Second).Equal(c.Modified.Truncate(time.Second)):
		return Fail("PreconditionFailed")
	}
	return nil
}
