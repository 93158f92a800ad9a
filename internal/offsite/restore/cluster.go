package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/offsite/site"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/volume"
)

// ClusterTarget is the empty cluster that Run fills.
type ClusterTarget struct {
	site.Access
	Layouts site.Layouts

	// TakeOver fences the shipped store, and gives its external pools and its shipped data to the cluster.
	TakeOver bool
}

// clusterSink holds the metadata of a few accounts at a time.
type clusterSink struct {
	*site.Restore
	*site.Cluster
	step    func(string)
	volumes int64
}

func (r *driver) restoreCluster(ctx context.Context, s *source, location pool.Store) (err error) {
	r.step("preparing the cluster")
	access, inherited := r.opt.Cluster.Access, locations(nil)
	if r.opt.Cluster.TakeOver {
		if shipping.IsPast(location) {
			return fault.Usage.Errorf("--take-over cannot be combined with --versions-at, because old versions are read-only")
		}
		if access.Pools, err = r.inheritedPools(s); err != nil {
			return err
		}
		if inherited, err = r.openLocations(ctx, s, location); err != nil {
			return err
		}
	}
	c := &clusterSink{step: r.step}
	if c.Cluster, err = site.Open(ctx, access, r.opt.Log); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	// An interrupted restore continues with its backup, even if there is a newer one.
	stamp, _, _ := strings.Cut(strings.TrimPrefix(c.Map().Site.Source, backupIDPrefix), cutMark)
	if begun, err := time.Parse(time.RFC3339Nano, stamp); err == nil && s.backups != nil && r.opt.At.IsZero() {
		if b, err := s.backups.Get(ctx, begun); err == nil { // otherwise it has expired
			if s, err = openBackup(ctx, s.backups, b, r.opt.Progress); err == nil {
				err = r.leaveOutErased(ctx, s)
			}
			if err != nil {
				return err
			}
		}
	}
	if err := r.checkPoolFiles(s); err != nil {
		return err
	}
	if err := r.beginCluster(ctx, c, s); err != nil { // a refusal leaves the old store alone
		return err
	}
	if r.opt.Cluster.TakeOver {
		err = r.inherit(ctx, c, s, inherited)
	} else {
		err = r.copy(ctx, s, c, fetchAll)
	}
	if err == nil {
		err = c.Finish(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w; the cluster stays read-only until the same command has completed", err)
	}
	if r.result.hasDamage() {
		c.step("reporting the damaged files to the OSDs")
		if err := c.CheckFiles(ctx); err != nil {
			r.opt.Log.Error("health may not show the damaged files; run 'pillarbox scrub'", "err", err)
		}
	}
	return nil
}

func (r *driver) beginCluster(ctx context.Context, c *clusterSink, s *source) (err error) {
	origin := site.Origin{
		Source: s.id, Bytes: s.bytes, Map: originalMap(s.about), Session: s.about.Session, Users: s.about.S3, Backups: s.about.Backups, BackedUp: s.about.BackedUp,
		Alerts: restoredAlerts(s.about, r.opt.takesPool(s)), Access: s.about.Access,
		Shipped: s.found != nil, TakeOver: r.opt.Cluster.TakeOver, SingleNode: s.about.Layout != nil && s.about.Layout.OSDs == 0,
	}
	if origin.TakeOver { // it revokes the owner's ID
		origin.Source = strings.Replace(s.id, s.found.Mark.ID, fmt.Sprint("epoch ", s.found.Mark.Epoch), 1)
	}
	if c.Restore, err = c.BeginRestore(ctx, origin, r.opt.Cluster.Layouts); err == nil {
		r.result.Cluster, r.result.Changes = c.Map().FSID, clusterChanges(s.about, c.Map())
		if !origin.TakeOver {
			r.result.Changes = append(r.result.Changes, dormantAlerts(s.about)...)
		}
	}
	return err
}

func viewerOf(keys volume.View) shipping.Viewer {
	return func(_ objstore.VolumeID, fn func(volume.View) error) error { return fn(keys) }
}

func (c *clusterSink) survey(ctx context.Context) (*inventory, map[objstore.VolumeID]bool, error) {
	c.step("restoring the bodies of accounts")
	all, err := c.Survey(ctx)
	if err != nil {
		return nil, nil, err
	}
	needsName := map[objstore.VolumeID]bool{}
	for _, v := range all.Volumes {
		needsName[v.ID] = !v.Removed
	}
	c.volumes = int64(len(all.Volumes))
	root, err := c.Root(ctx)
	return newInventory(viewerOf(root)), needsName, err
}

func (c *clusterSink) visit(ctx context.Context, progress progressFunc, fn visitor) error {
	return c.Visit(ctx, func(ctx context.Context, vol objstore.VolumeID, keys volume.View) (bool, error) {
		return fn(ctx, viewerOf(keys), []objstore.VolumeID{vol}, noProgress)
	}, func(done int64) { progress(min(done, c.volumes), c.volumes) })
}

// held finds nothing, because visit skips whole accounts.
func (*clusterSink) held(context.Context, objstore.ChunkID) []byte { return nil }
