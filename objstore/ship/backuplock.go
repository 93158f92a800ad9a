package ship

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

const (
	lockPrefix = "locks/"
	lockRenew  = time.Minute
	lockExpiry = 10 * time.Minute
)

// ErrLocked means that another process is changing a backup location.
var ErrLocked = errors.New("another backup or prune is using this location")

// lock keeps a prune from deleting objects that a running backup relies on. Each
// contender writes its own object and then looks for others, so at most one proceeds.
type lock struct {
	store   pool.Store
	name    string
	renewed atomic.Int64 // Unix time
}

// withLock calls fn while it holds the lock of a location.
func withLock(ctx context.Context, store pool.Store, writer string, fn func(*lock) error) (err error) {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	l := &lock{store: store, name: fmt.Sprintf(lockPrefix+"%x", sha256.Sum256([]byte(host+"\x00"+writer)))}
	if err := l.renew(ctx); errors.Is(err, objstore.NoSpace) {
		return fmt.Errorf("%w: %w", errNoRoomForLock, err)
	} else if err != nil {
		return fmt.Errorf("lock the backup location: %w", err)
	}
	var renewer sync.WaitGroup
	renewing, stop := context.WithCancel(ctx)
	renewer.Go(func() { l.keepRenewing(renewing) })
	defer func() {
		stop()
		renewer.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closingTime)
		defer cancel()
		_ = discard.Markers.Remove(ctx, store, []string{l.name}) // otherwise it expires
	}()
	if err := l.alone(ctx); err != nil {
		return err
	}
	if err := passGate(ctx, store); errors.Is(err, objstore.NoSpace) {
		return fmt.Errorf("%w: %w", errNoRoomForLock, err)
	} else if err != nil {
		return fmt.Errorf("lock the backup location: %w", err)
	}
	return fn(l)
}

func (l *lock) renew(ctx context.Context) error {
	now := time.Now()
	err := touch(ctx, l.store, l.name)
	if err == nil {
		l.renewed.Store(now.Unix())
	}
	return err
}

func (l *lock) keepRenewing(ctx context.Context) {
	for range wait.Ticks(ctx, lockRenew) {
		if l.check() != nil { // a lock that may have expired stays lost
			return
		}
		_ = l.renew(ctx) // check reports a lasting failure
	}
}

// check fails if another process may soon consider the lock expired.
func (l *lock) check() error {
	if age := time.Since(time.Unix(l.renewed.Load(), 0)); age > lockExpiry/2 {
		return fmt.Errorf("the lock of the backup location was not renewed for %v: %w", age.Round(time.Second), objstore.Unavailable)
	}
	return nil
}

// alone fails if there is another lock, and deletes expired ones. It compares only the location's timestamps.
func (l *lock) alone(ctx context.Context) error {
	locks := map[string]time.Time{}
	if err := eachBelow(ctx, l.store, lockPrefix, func(o pool.Object) { locks[o.Name] = o.Modified }); err != nil {
		return err
	}
	now, listed := locks[l.name]
	if !listed {
		return fmt.Errorf("the provider's listing lacks the new object %s: %w", l.name, objstore.Unavailable)
	}
	var expired []string
	for name, renewed := range locks {
		switch age := max(now.Sub(renewed), 0); {
		case name == l.name:
		case age > lockExpiry || strings.HasPrefix(name, l.name): // or our own temporary file
			expired = append(expired, name)
		default:
			return fmt.Errorf("%w; if it has crashed, its lock expires in %v", ErrLocked, (lockExpiry - age).Round(time.Second))
		}
	}
	return discard.Markers.Remove(ctx, l.store, expired)
}
