package objstore

import "context"

type peekKey struct{}

// WithPeek marks the metadata reads of ctx as ones that must not disturb other clients.
// The leader recalls no delegation for them and sends no invalidations later. A response
// may lack the latest changes of another host, so nobody may cache it.
func WithPeek(ctx context.Context) context.Context { return context.WithValue(ctx, peekKey{}, true) }

// Peeks reports whether ctx comes from WithPeek.
func Peeks(ctx context.Context) bool { return ctx.Value(peekKey{}) != nil }
