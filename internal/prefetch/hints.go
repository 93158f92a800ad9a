package prefetch

import "context"

type (
	bodiesKey     struct{}
	backgroundKey struct{}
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
