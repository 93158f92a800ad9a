package setup

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/core/moncmd"
	"pillarbox/internal/daemon"
	"pillarbox/internal/monop"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/mon"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

const deleteBatch = 1000

// chooseReshipping decides to start log shipping again in a bucket from which nothing can be restored.
func (m *machine) chooseReshipping(ctx context.Context) error {
	b := &m.bucket
	if b.reship = b.adopt && !b.shipped && m.host.settings.Get("ship", "ship") == b.pool; !b.reship {
		return nil
	}
	clients, err := call(ctx, m.cluster, monop.ClientList, moncmd.None{})
	if err != nil {
		return err
	}
	var others []string
	for _, c := range clients { // one of them could take over, and wait for the lost objects
		if c.Connected && (c.Kind == mon.ShipperClient || c.Kind == mon.CandidateClient) && !m.host.runs(c) {
			others = append(others, cmp.Or(c.Host, c.Name))
		}
	}
	if slices.Sort(others); len(others) > 0 {
		return fault.Usage.Errorf("first run 'systemctl stop pillarbox-ship' on %s; start it again after this command", strings.Join(slices.Compact(others), ", "))
	}
	m.warn("this gives up the shipped history, even if the provider can still undelete it")
	return nil
}

// addAdoption precedes the starts of the mount and the shipper.
func (m *machine) addAdoption() {
	if m.bucket.adopt && !m.bucket.marked {
		m.add("mark the bucket as this store's", func(ctx context.Context) error { return pool.Claim(ctx, m.bucket.store, m.cm.FSID) })
	}
	if m.bucket.reship {
		m.add("delete the rest of the old shipped log", m.discardShipped)
	}
}

func (m *machine) discardShipped(ctx context.Context) error {
	if err := systemctl(ctx, "stop", shipService.unit()); err != nil {
		return err
	}
	if err := m.checkBucketKey(ctx); err != nil || m.bucket.shipped { // it has returned since the plan was made
		return err
	}
	if err := daemon.ResetMirrorDir(m.host.settings.Get("ship", "data")); err != nil {
		return err
	}
	meta, err := openShipped(ctx, m.opt.Bucket)
	if err != nil {
		return err
	}
	var names []string
	err = pool.Each(ctx, meta, func(o pool.Object) error { names = append(names, o.Name); return nil })
	if err != nil {
		return fmt.Errorf("list the shipped log: %w", err)
	}
	for batch := range slices.Chunk(names, deleteBatch) {
		if err := meta.Delete(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// openShipped opens the part of a bucket that log shipping writes.
func openShipped(ctx context.Context, poolFile string) (pool.Store, error) {
	_, open, err := shipping.OpenLocation(ctx, poolFile)
	if err != nil {
		return nil, err
	}
	return open(ctx, path.Clean(ship.Prefix))
}
