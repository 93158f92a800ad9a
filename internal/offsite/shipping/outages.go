package shipping

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"pillarbox/objstore"
)

// outagePause is how long a backup leaves an unreachable pool alone. A failed read can take minutes.
const outagePause = 15 * time.Minute

// outages lets a backup store all other mail while an external pool is unreachable.
type outages struct {
	mu     sync.Mutex
	byPool map[string]outage
}

type outage struct {
	since time.Time
	err   error
}

// read calls fn, which reads from an external pool. An outage has the kind Corrupt,
// so that the backup counts the chunk as unreadable, and the next backup reads it again.
func (o *outages) read(ctx context.Context, pool string, fn func() error) error {
	o.mu.Lock()
	last := o.byPool[pool]
	o.mu.Unlock()
	if time.Since(last.since) < outagePause {
		return last.err
	}
	err := fn()
	if err == nil || objstore.Gone(err) || errors.Is(err, objstore.Corrupt) {
		return err
	}
	err = fmt.Errorf("cannot read external pool %q; check the provider and --pool %[1]s=FILE: %w", pool, err)
	if !errors.Is(err, objstore.Unavailable) || ctx.Err() != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.byPool[pool] = outage{time.Now(), unreadable(err.Error())}
	return o.byPool[pool].err
}

// causes returns an error for each pool that had an outage.
func (o *outages) causes() (err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, last := range o.byPool {
		err = errors.Join(err, last.err)
	}
	return err
}

// unreadable has the kind Corrupt without calling the data damaged.
type unreadable string

func (e unreadable) Error() string { return string(e) }
func (unreadable) Unwrap() error   { return objstore.Corrupt }
