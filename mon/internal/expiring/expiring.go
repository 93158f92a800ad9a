// Package expiring stores keys that last only while their owners renew them.
//
// With an etcd lease per key, the leading monitor would serve every renewal. Here each monitor
// times its own keys, writes them in batches, and holds one lease, which removes them if it fails.
package expiring

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/core/wait"
)

const (
	checkEvery    = 250 * time.Millisecond
	renewalsInTTL = 5
	maxBatchBytes = 1 << 20 // a single value may be larger
	// pausePerKey spaces the batches out, so that a monitor with many keys commits fewer, larger ones.
	pausePerKey = 500 * time.Microsecond
	maxPause    = 200 * time.Millisecond
)

// ErrExpired means that an entry was not renewed in time, or was closed.
var ErrExpired = errors.New("the entry has expired")

// Table has the keys of one monitor.
type Table struct {
	client *clientv3.Client
	ttl    time.Duration
	wake   chan struct{}

	// Only Run uses these.
	lease   clientv3.LeaseID
	renewed time.Time

	mu      sync.Mutex // a leaf
	entries map[string]*Entry
	next    *round // has not started
	failure error  // of the last round
}

// round is one pass that writes all changes.
type round struct {
	done chan struct{}
	err  error
}

// Entry is one owner's claim to a key. Table.mu guards it.
type Entry struct {
	table   *Table
	key     string
	value   string
	also    []clientv3.Op
	changed bool
	expires time.Time
}

// New returns a table whose entries last for ttl, a whole number of seconds. The caller must start Run.
func New(client *clientv3.Client, ttl time.Duration) *Table {
	return &Table{client: client, ttl: ttl, wake: make(chan struct{}, 1), entries: map[string]*Entry{}, next: &round{done: make(chan struct{})}}
}

// Open returns an entry without a value. A key with several entries belongs to the one that was set last.
func (t *Table) Open(key string) *Entry {
	return &Entry{table: t, key: key, expires: time.Now().Add(t.ttl)}
}

// Renew extends the entry's life. It waits for the database only if that has failed.
func (e *Entry) Renew(ctx context.Context) error {
	return e.update(ctx, func() bool { return e.table.failure != nil })
}

// Set renews the entry and stores a value, together with other writes of keys that only this entry writes.
func (e *Entry) Set(ctx context.Context, value string, also ...clientv3.Op) error {
	return e.update(ctx, func() bool {
		e.value, e.also, e.changed = value, also, true
		e.table.entries[e.key] = e
		return true
	})
}

// Close removes the key, unless another monitor has written it since. After an error, it expires.
func (e *Entry) Close(ctx context.Context) error {
	return e.update(ctx, func() bool {
		e.expires = time.Time{}
		return true
	})
}

// update renews the entry and calls change, which reports whether to wait for a round.
func (e *Entry) update(ctx context.Context, change func() bool) error {
	t := e.table
	t.mu.Lock()
	if time.Now().After(e.expires) {
		t.mu.Unlock()
		return ErrExpired
	}
	e.expires = time.Now().Add(t.ttl)
	waits, r := change(), t.next
	t.mu.Unlock()
	if !waits {
		return nil
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
	if err := wait.For(ctx, r.done); err != nil {
		return err
	}
	return r.err
}

// Run writes the entries until ctx ends.
func (t *Table) Run(ctx context.Context) {
	var check <-chan time.Time // nil while the table is empty
	for {
		select {
		case <-t.wake:
		case <-check:
		case <-ctx.Done():
			t.finish(t.next, context.Cause(ctx))
			return
		}
		t.mu.Lock()
		r := t.next
		t.next = &round{done: make(chan struct{})}
		t.mu.Unlock()
		keys := t.finish(r, t.write(ctx))
		if check = nil; keys > 0 {
			check = time.After(checkEvery)
		}
		_ = wait.Sleep(ctx, min(time.Duration(keys)*pausePerKey, maxPause)) // the select sees the end of ctx
	}
}

// finish publishes the result of a round, and returns the number of keys.
func (t *Table) finish(r *round, err error) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.err, t.failure = err, err
	close(r.done)
	return len(t.entries)
}

func (t *Table) write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.ttl)
	defer cancel()
	fresh, err := t.renewLease(ctx)
	if err != nil {
		return err
	}
	for _, ops := range t.takeChanges(fresh) {
		if _, err := t.client.Txn(ctx).Then(ops...).Commit(); err != nil {
			t.lease = clientv3.NoLease // the batch may still commit; its keys then end with this lease
			return err
		}
	}
	return nil
}

// renewLease reports whether the lease is new, and therefore has no keys.
func (t *Table) renewLease(ctx context.Context) (fresh bool, _ error) {
	now := time.Now()
	if t.lease != clientv3.NoLease {
		if now.Sub(t.renewed) < t.ttl/renewalsInTTL {
			return false, nil
		}
		_, err := t.client.KeepAliveOnce(ctx, t.lease)
		if err == nil {
			t.renewed = now
		}
		if !errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return false, err
		}
	}
	granted, err := t.client.Grant(ctx, int64(t.ttl/time.Second))
	if err != nil {
		return false, err
	}
	t.lease, t.renewed = granted.ID, now
	return true, nil
}

// takeChanges returns the transactions that remove the expired keys, and write the changed ones or all.
func (t *Table) takeChanges(all bool) (batches [][]clientv3.Op) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var ops []clientv3.Op
	size, now := 0, time.Now()
	for key, e := range t.entries {
		switch {
		case now.After(e.expires):
			delete(t.entries, key)
			ours := clientv3.Compare(clientv3.LeaseValue(key), "=", t.lease)
			ops = append(ops, clientv3.OpTxn([]clientv3.Cmp{ours}, []clientv3.Op{clientv3.OpDelete(key)}, nil))
		case e.changed || all:
			ops = append(append(ops, clientv3.OpPut(key, e.value, clientv3.WithLease(t.lease))), e.also...)
			e.changed, e.also = false, nil
			size += len(e.value)
		}
		if size >= maxBatchBytes {
			batches, ops, size = append(batches, ops), nil, 0
		}
	}
	if len(ops) > 0 {
		batches = append(batches, ops)
	}
	return batches
}
