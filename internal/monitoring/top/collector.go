// Package top finds the busiest accounts, clients and OSDs of a store. It asks each OSD
// directly. It holds no session or lease, so it recalls no client's delegation.
package top

import (
	"context"
	"sync"
	"time"

	"pillarbox/internal/core/activity"
	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
)

// stepTimeout bounds each round of requests, so that a hung OSD cannot stop a report.
const stepTimeout = 2 * time.Second

// Daemon is an OSD, or a connection to one.
type Daemon interface {
	activity.Source
	GetAttr(ctx context.Context, pg uint32, ino objstore.Ino) (objstore.Attr, error)
	ReadDir(ctx context.Context, pg uint32, dir objstore.Ino, after uint64, limit int, attrs bool) ([]objstore.DirEntry, uint64, error)
}

// Collector makes reports. It is safe for concurrent use.
type Collector struct {
	connect func(osd int) (Daemon, error)
	paths   pathCache
}

// NewCollector returns a collector that reaches the OSDs through connect.
func NewCollector(connect func(osd int) (Daemon, error)) *Collector {
	return &Collector{connect: connect}
}

// Collect reports on the OSDs of a map. It fails only for an invalid query.
func (c *Collector) Collect(ctx context.Context, cm *objstore.Map, q Query) (*Report, error) {
	if err := q.Check(); err != nil {
		return nil, err
	}
	r := &Report{Time: time.Now(), Seconds: activity.WindowSeconds, Accounts: []Account{}, Clients: []Client{}, OSDs: []OSD{}, Unknown: []UnknownOSD{}, Account: q.Account}
	sum := c.addOSDs(ctx, cm, r)
	if len(r.OSDs) > 0 {
		r.Total, r.Truncated = new(loadOf(&sum.Total)), sum.Truncated
	}
	for vol, counts := range sum.Accounts {
		r.Accounts = append(r.Accounts, Account{Volume: vol, Load: loadOf(counts)})
	}
	for name, counts := range sum.Clients {
		r.Clients = append(r.Clients, Client{name, loadOf(counts)})
	}
	q.apply(r)
	t := tree{cm, c.connect, r.Unknown}
	c.paths.fill(ctx, t, r.Accounts)
	activity.SortWaits(sum.Waits)
	r.Waits = c.nameWaits(ctx, t, sum.Waits[:min(q.Rows, len(sum.Waits))])
	return r, nil
}

// addOSDs adds each OSD to the report, and returns the sum of their samples.
func (c *Collector) addOSDs(ctx context.Context, cm *objstore.Map, r *Report) *activity.Sample {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	sum := activity.NewSample()
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, o := range cm.OSDs {
		requests.Go(func() {
			s, err := c.sample(ctx, o)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				if r.Account != 0 {
					s = s.Only(r.Account)
				}
				sum.Add(s)
				r.OSDs = append(r.OSDs, OSD{o.ID, o.Host, loadOf(&s.Total)})
			case !o.Up:
				r.Unknown = append(r.Unknown, UnknownOSD{o.ID, o.Host, Down, ""})
			default:
				r.Unknown = append(r.Unknown, UnknownOSD{o.ID, o.Host, Unreachable, terminal.OneLine(err)})
			}
		})
	}
	requests.Wait()
	return sum
}

func (c *Collector) sample(ctx context.Context, o objstore.OSDInfo) (*activity.Sample, error) {
	if !o.Up {
		return nil, objstore.Unavailable
	}
	d, err := c.connect(o.ID)
	if err != nil {
		return nil, err
	}
	return d.Activity(ctx)
}
