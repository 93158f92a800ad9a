package accountlist

import (
	"context"
	"sync"
	"time"
)

const (
	surveyTimeout = 5 * time.Minute
	// A survey is reused for this many times its own duration. A small store is then always
	// current, and a large one is not kept busy.
	surveyReuse    = 30
	maxSurveyReuse = 10 * time.Minute

	patience = 2 * time.Second // of a user who waits for a page
)

// Index caches the survey, so that a search does not query the store.
type Index struct {
	Take func(context.Context) (Survey, error)
	Go   func(func(context.Context)) // runs a function in the background

	mu      sync.Mutex
	last    Listing
	expires time.Time
	changes int           // calls of Invalidate
	running chan struct{} // closed when the running survey ends; nil if none runs
}

// Listing is the latest survey. Its Time is zero before the first success.
type Listing struct {
	Survey
	Err      error // of the last attempt; the survey is then an earlier one
	Updating bool
}

// Get starts a survey if the last one has expired, and waits briefly for it.
func (x *Index) Get(ctx context.Context) Listing {
	x.mu.Lock()
	start := x.running == nil && time.Now().After(x.expires)
	if start {
		x.running = make(chan struct{})
	}
	running := x.running
	x.mu.Unlock()
	if start {
		x.Go(x.update)
		select {
		case <-running:
		case <-ctx.Done():
		case <-time.After(patience):
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.last.Updating = x.running != nil
	return x.last
}

func (x *Index) update(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	x.mu.Lock()
	changes, began := x.changes, time.Now()
	x.mu.Unlock()
	next, err := x.Take(ctx)
	next.Time = began
	x.mu.Lock()
	defer x.mu.Unlock()
	x.last.Err = err
	if err == nil {
		x.last.Survey = next
		if changes == x.changes {
			x.expires = time.Now().Add(min(surveyReuse*time.Since(began), maxSurveyReuse))
		}
	}
	close(x.running)
	x.running = nil
}

// Invalidate makes the next Get start a survey.
func (x *Index) Invalidate() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.changes++
	x.expires = time.Time{}
}
