package monrpc

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"pillarbox/mon/monrpc/monv1"
	"pillarbox/objstore"
)

// Prefer switches to a known monitor if it responds and has a quorum. Calls in progress are repeated there.
func (c *Client) Prefer(ctx context.Context, addr string) error {
	c.mu.Lock()
	other := slices.Index(c.addrs, addr) > 0
	c.mu.Unlock()
	if !other {
		return nil
	}
	return c.switchToFirst(ctx, []string{addr})
}

// probeTime limits the wait for a monitor that is not in use yet.
const probeTime = 2 * time.Second

// search asks all monitors at once after one has failed. In turn, each silent one would cost seconds.
func (c *Client) search(ctx context.Context) {
	c.mu.Lock()
	addrs := slices.Clone(c.addrs)
	c.mu.Unlock()
	if len(addrs) <= 2 {
		return
	}
	if err := c.switchToFirst(ctx, addrs); err != nil {
		c.log.Debug("no monitor responds", "err", err)
	}
}

// overdue is the silence after which a client looks for another monitor. Monitors send a heartbeat
// every second, and an OSD's report expires after three.
const overdue = 2 * time.Second

// searchAfter starts a search after a delay. The current monitor stays in use until another responds.
func (c *Client) searchAfter(ctx context.Context, delay time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(delay, func() { c.search(ctx) })
	return func() { timer.Stop(); cancel() }
}

// switchToFirst switches to the monitor that first confirms its quorum.
func (c *Client) switchToFirst(ctx context.Context, addrs []string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	var probes sync.WaitGroup
	var first sync.Once
	errs := make([]error, len(addrs))
	for i, addr := range addrs {
		probes.Go(func() {
			if errs[i] = c.probe(ctx, addr); errs[i] == nil {
				first.Do(func() { c.switchTo(addr); cancel() })
			}
		})
	}
	probes.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(errs...)
}

func (c *Client) probe(ctx context.Context, addr string) error {
	conn, err := dial(addr, c.tls)
	if err != nil {
		return err
	}
	w, err := monv1.NewMonClient(conn).Watch(ctx, &monv1.WatchRequest{MapFormat: objstore.MapFormat, Probe: true})
	if err == nil {
		_, err = w.Recv()
	}
	return errors.Join(err, conn.Close())
}

func (c *Client) switchTo(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.addrs, addr)
	if i <= 0 {
		return
	}
	c.addrs[0], c.addrs[i] = addr, c.addrs[0]
	if c.conn != nil {
		c.replaced.Store(c.conn)
		_ = c.conn.Close() // fails only if it is closed
		c.conn = nil
	}
}
