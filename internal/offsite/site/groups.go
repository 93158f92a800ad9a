package site

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/internal/leader"
	"pillarbox/internal/siteapi"
	"pillarbox/internal/wait"
	"pillarbox/objstore"
	"pillarbox/osd/osdrpc"
)

// ask sends a request that can be repeated to a group's leader. Layout is the map that pg refers to.
func ask[T any](ctx context.Context, c *Cluster, layout *objstore.Map, pg uint32, request func(context.Context, *osdrpc.Conn) (T, error)) (res T, _ error) {
	ctx = objstore.WithSplits(ctx, layout.Meta().Splits(pg))
	err := retry(ctx, leaderTime, func() error {
		return c.leaders.Ask(ctx, c.Map(), pg, func(id int) (err error) { res, err = askOSD(ctx, c, id, request); return err })
	})
	if leader.Temporary(err) {
		err = fmt.Errorf("placement group %d of %s: %w", pg, c.access.Conf, err)
	}
	return res, err
}

func askOSD[T any](ctx context.Context, c *Cluster, id int, request func(context.Context, *osdrpc.Conn) (T, error)) (res T, _ error) {
	conn, err := c.conn.Conns.Conn(id)
	if err != nil {
		return res, fmt.Errorf("%w: %w", objstore.Unavailable, err)
	}
	ctx, cancel := context.WithTimeout(ctx, transferTime)
	defer cancel()
	return request(ctx, conn)
}

// retry repeats fn for some time after its first temporary failure.
func retry(ctx context.Context, patience time.Duration, fn func() error) error {
	err := fn()
	for end := time.Now().Add(patience); leader.Temporary(err) && time.Now().Before(end) && wait.Sleep(ctx, retryEvery) == nil; {
		err = fn()
	}
	return err
}

// eachGroup calls fn concurrently for the groups of a map.
func eachGroup(ctx context.Context, cm *objstore.Map, fn func(context.Context, uint32) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(groupWorkers)
	for pg := range uint32(cm.Meta().PGs) {
		g.Go(func() error { return fn(ctx, pg) })
	}
	return g.Wait()
}

// freeze calls siteapi.Service.Freeze in every group.
func (c *Cluster) freeze(ctx context.Context, since uint64, fork bool) error {
	return retry(ctx, commandTime, func() error {
		cm := c.Map()
		return eachGroup(ctx, cm, func(ctx context.Context, pg uint32) error {
			_, err := ask(ctx, c, cm, pg, func(ctx context.Context, conn *osdrpc.Conn) (struct{}, error) {
				return struct{}{}, conn.Site().Freeze(ctx, pg, since, fork)
			})
			return err
		})
	})
}

// survey lists the volumes of all groups.
func (c *Cluster) survey(ctx context.Context) (all siteapi.Survey, err error) {
	var mu sync.Mutex
	err = retry(ctx, commandTime, func() error {
		cm := c.Map()
		all = siteapi.Survey{Positions: map[uint32][]byte{}, Forks: map[objstore.VolumeID]uint64{}}
		return eachGroup(ctx, cm, func(ctx context.Context, pg uint32) error {
			s, err := ask(ctx, c, cm, pg, func(ctx context.Context, conn *osdrpc.Conn) (siteapi.Survey, error) {
				return conn.Site().Survey(ctx, pg)
			})
			mu.Lock()
			defer mu.Unlock()
			all.Volumes = append(all.Volumes, s.Volumes...)
			maps.Copy(all.Positions, s.Positions)
			for vol, next := range s.Forks { // a volume that moved during a promotion has two
				if other, ok := all.Forks[vol]; !ok || next < other {
					all.Forks[vol] = next
				}
			}
			return err
		})
	})
	return all, err
}
