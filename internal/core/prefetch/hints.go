package prefetch

import (
	"context"

	"pillarbox/objstore"
)

type (
	bodiesKey     struct{}
	backgroundKey struct{}
	endKey        struct{}
	othersKey     struct{}
)

// WithBodies marks a request for the extents of a small file that the caller is about to read.
func WithBodies(ctx context.Context) context.Context {
	return context.WithValue(ctx, bodiesKey{}, true)
}

// WantsBodies reports whether ctx comes from WithBodies.
func WantsBodies(ctx context.Context) bool { return ctx.Value(bodiesKey{}) != nil }

// InBackground marks the requests of read-ahead, for which no program waits.
func InBackground(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundKey{}, true)
}

// IsBackground reports whether ctx comes from InBackground.
func IsBackground(ctx context.Context) bool { return ctx.Value(backgroundKey{}) != nil }

// Until marks the reads of a caller that will read a file in order up to an offset, and no further.
func Until(ctx context.Context, end uint64) context.Context {
	return context.WithValue(ctx, endKey{}, end)
}

// End returns the offset that was given to Until.
func End(ctx context.Context) (end uint64, known bool) {
	end, known = ctx.Value(endKey{}).(uint64)
	return end, known
}

// WithOthers asks Source.Prefetch to add the bundles of up to MaxOthers inodes of the same volume. The
// source may leave out any of them, and release 0.7 leaves out all.
func WithOthers(ctx context.Context, inos []objstore.Ino) context.Context {
	return context.WithValue(ctx, othersKey{}, inos)
}

// Others returns the inodes that were given to WithOthers.
func Others(ctx context.Context) []objstore.Ino {
	inos, _ := ctx.Value(othersKey{}).([]objstore.Ino)
	return inos
}
