// Package pace marks the requests of recovery, so that each OSD that serves one charges it to
// its own I/O budget.
package pace

import (
	"context"
	"fmt"
	"time"

	"pillarbox/objstore"
	"pillarbox/osd/internal/budget"
)

const (
	// maxWait keeps a repeatable request within its time limit.
	maxWait = 20 * time.Second
	// stepTime ends a step early on a disk that must seek for each item.
	stepTime = 250 * time.Millisecond
)

// ErrBusy says that a repeatable request has done nothing, because it is still waiting for the budget.
var ErrBusy = fmt.Errorf("the background I/O budget is in use: %w", objstore.Unavailable)

type (
	key       struct{}
	repeatKey struct{}
)

// WithRepeat sets whether the sender of a request repeats it after ErrBusy.
func WithRepeat(ctx context.Context, repeats bool) context.Context {
	return context.WithValue(ctx, repeatKey{}, repeats)
}

// Repeats reports what WithRepeat has set.
func Repeats(ctx context.Context) bool {
	repeats, _ := ctx.Value(repeatKey{}).(bool)
	return repeats
}

// With sets whether the work under a context is paced.
func With(ctx context.Context, paced bool) context.Context {
	return context.WithValue(ctx, key{}, paced)
}

// Paced reports what With has set.
func Paced(ctx context.Context) bool {
	paced, _ := ctx.Value(key{}).(bool)
	return paced
}

// Do runs a step, within the budget if ctx is paced. See budget.Budget.Do for the rules.
func Do(ctx context.Context, b *budget.Budget, step func() error) error {
	if !Paced(ctx) {
		return step()
	}
	if !Repeats(ctx) {
		return b.Do(ctx, step)
	}
	short, cancel := context.WithTimeoutCause(ctx, maxWait, ErrBusy)
	defer cancel()
	return b.Do(short, step)
}

// Timer returns a function that reports whether a step that begins now should end.
func Timer() (late func() bool) {
	began := time.Now()
	return func() bool { return time.Since(began) >= stepTime }
}
