package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"

	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// inheritedPools returns the files of the external pools that a cluster takes over.
func (r *driver) inheritedPools(s *source) (poolconf.Files, error) {
	if info, err := os.Stat(r.opt.From); s.found == nil || err == nil && info.IsDir() {
		return nil, fault.Usage.Errorf("--take-over needs the pool file of shipped data, but %s holds backups or is a directory", r.opt.From)
	}
	if len(r.opt.Cluster.Pools) > 0 {
		return nil, fault.Usage.Errorf("--take-over keeps the external pools, so it cannot be combined with --new-pool")
	}
	files := poolconf.Files{}
	maps.Copy(files, r.opt.Pools)
	files[s.about.Pool] = r.opt.From
	for name := range files {
		if p := s.about.Map.PoolNamed(name); p == nil || p.Outside == nil {
			return nil, fault.Usage.Errorf("--pool: the store has no external pool %q", name)
		}
		if _, mapped := r.opt.Cluster.Layouts[name]; mapped {
			return nil, fault.Usage.Errorf("--take-over keeps the external pools, so --map-pool cannot name pool %s", name)
		}
	}
	return files, nil
}

// inherit fences the old store, and fills the cluster with everything except the bodies in external pools.
// It deletes nothing there. Until its last step, the pool's manifest still describes the old store.
func (r *driver) inherit(ctx context.Context, c *clusterSink, claimed *source, pools locations) error {
	return doveadm.WithTempDir(r.opt.Log, func(dir string, _ *os.File) error {
		r.step("fencing the old store")
		state, err := claimed.found.ClaimForCluster(ctx, dir, claimed.about.Pool, c.Map().FSID)
		if err == nil {
			err = pools.transfer(ctx, claimed, c.Map().FSID)
		}
		if err != nil {
			return fmt.Errorf("take the store over: %w", err)
		}
		s, err := r.findFenced(ctx, claimed, pools[0])
		if err != nil {
			return err
		}
		if err := r.beginCluster(ctx, c, s); err != nil { // the old store may have shipped more
			return err
		}
		if _, loaded, _ := c.Loaded(); loaded { // the new manifest lists the log objects that were read
			_, parts, _ := s.found.Checkpoint()
			if _, err := s.read(ctx, parts, func(int, volume.Delta) error { return nil }); err != nil {
				return err
			}
		}
		if err := r.copy(ctx, s, c, fetchFromOSDPools); err != nil {
			return err
		}
		about := *s.about
		about.FSID, about.Session, about.Layout = c.Map().FSID, max(about.Session+skippedSessions, c.Map().Site.FirstSession), shipping.LayoutOf(c.Map())
		if about.Map, err = shipping.SingleNodeMap(c.Map()); err != nil {
			return err
		}
		return s.continueAs(ctx, state, &about)
	})
}

// findFenced reads the manifest again after a claim. It then has everything that the old host wrote.
func (r *driver) findFenced(ctx context.Context, claimed *source, store pool.Store) (*source, error) {
	s, err := r.findShipped(ctx, store)
	for attempt := 1; attempt < manifestAttempts && errors.Is(err, ship.ErrStale); attempt++ { // another replica responded
		s, err = r.findShipped(ctx, store)
	}
	if err != nil {
		return nil, fmt.Errorf("the old host is fenced, but the restore must be repeated: %w", err)
	}
	if s.found.Mark.Epoch != claimed.found.Mark.Epoch {
		return nil, fmt.Errorf("another restore of this store has just finished: %w", objstore.Fenced)
	}
	s.found.Taken = true
	return s, nil
}

// continueAs writes the manifest of a claimed epoch.
func (s *source) continueAs(ctx context.Context, state *ship.State, about *shipping.About) error {
	b, err := json.Marshal(about)
	if err == nil {
		err = s.found.TakeOver(ctx, state, 0, b)
	}
	if err != nil {
		return fmt.Errorf("take the store over: %w", err)
	}
	return nil
}
