// Package pace marks the requests of recovery, so that each OSD that serves one charges it to
// its own I/O budget.
package pace

import (
	"context"
	"time"

	"pillarbox/osd/internal/budget"
)

const (
	// maxWait keeps a request within its time limit, however many steps wait for the budget.
	maxWait = 8 * time.Second
	// stepTime ends a step early on a disk that must seek for each item.
	stepTime = 250 * time.Millisecond
)

type key struct{}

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
	short, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	ran := false
	err := b.Do(short, func() error { ran = true; return step() })
	if ran || ctx.Err() != nil {
		return err
	}
	return step()
}

// Timer returns a function that reports whether a step that begins now should end.
func Timer() (late func() bool) {
	began := time.Now()
	return func() bool { return time.Since(began) >= stepTime }
}
