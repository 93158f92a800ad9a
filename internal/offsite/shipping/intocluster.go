package shipping

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"pillarbox/internal/offsite/site"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// ClusterTarget is the empty cluster that Rebuild fills.
type ClusterTarget struct {
	site.Access
	Layouts site.Layouts
	Step    func(string) // is told what RebuildOptions.Progress counts next
}

// clusterRestore restores a store into a cluster. It holds the metadata of a few accounts at a time.
type clusterRestore struct {
	*rebuild
	s       *snapshot
	cluster *site.Cluster
	target  *site.Restore

	accounts map[objstore.VolumeID]string // their paths
	mu       sync.Mutex                   // guards the result
}

const backupSourcePrefix = "backup "

func (r *rebuild) restoreCluster(ctx context.Context, s *snapshot) (err error) {
	c := &clusterRestore{rebuild: r, s: s}
	if c.cluster, err = site.Open(ctx, r.opt.Cluster.Access, r.opt.Log); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.cluster.Close()) }()
	origin, err := c.origin(ctx)
	if err != nil {
		return err
	}
	if c.target, err = c.cluster.BeginRestore(ctx, origin, r.opt.Cluster.Layouts); err != nil {
		return err
	}
	r.result.Bytes, r.result.Cluster, r.result.Changes = origin.Bytes, c.cluster.Map().FSID, clusterChanges(c.s.about, c.cluster.Map())
	for _, step := range []func(context.Context) error{c.loadMetadata, c.restoreVolumes, c.target.Finish} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("%w; the cluster stays read-only until the same command has completed", err)
		}
	}
	return nil
}

// origin describes the state to restore. An interrupted restore continues with its backup, even if there is a newer one.
func (c *clusterRestore) origin(ctx context.Context) (o site.Origin, err error) {
	if s := c.s; s.found != nil {
		o.Source, _, o.Bytes = s.found.Checkpoint()
		o.Source += " at " + c.opt.At.UTC().Format(time.RFC3339Nano)
		for _, p := range s.about.Map.Pools {
			if p.Outside != nil && p.Name != s.about.Pool && c.opt.Pools[p.Name] == "" {
				return o, fault.Usage.Errorf("the bodies in external pool %s need --pool %[1]s=FILE", p.Name)
			}
		}
	} else {
		begun, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(c.cluster.Map().Site.Source, backupSourcePrefix))
		if err == nil && c.opt.At.IsZero() {
			if b, err := s.backups.At(ctx, begun); err == nil && b.Time.Equal(begun) { // otherwise it has expired
				if c.s, err = c.openCatalog(ctx, s.backups, b); err != nil {
					return o, err
				}
			}
		}
		o.Source, o.Bytes = backupSourcePrefix+c.s.backup.Time.UTC().Format(time.RFC3339Nano), c.s.backup.Bytes
	}
	o.Map, o.Session, o.Users, o.Backups = originalMap(c.s.about), c.s.about.Session, c.s.about.S3, c.s.about.Backups
	return o, nil
}

// openCatalog is openBackup without the list of all bodies; see ofVolume.
func (r *rebuild) openCatalog(ctx context.Context, backups *ship.Backups, b *ship.Backup) (s *snapshot, err error) {
	s = &snapshot{host: b.Host, backups: backups, backup: b}
	if s.bodies, err = backups.UncataloguedBodies(ctx, b); err != nil {
		return nil, err
	}
	s.about, err = parseAbout(b.About)
	return s, err
}

// ofVolume returns a snapshot that can supply the chunks of one volume.
func (s snapshot) ofVolume(ctx context.Context, vol objstore.VolumeID) (*snapshot, error) {
	if s.found != nil {
		return &s, nil
	}
	own, err := s.backups.VolumeBodies(ctx, s.backup, vol)
	s.chunk = func(ctx context.Context, id objstore.ChunkID) ([]byte, error) {
		if length, ok := own[id]; ok && length >= s.bodies[id] {
			return s.backups.Body(ctx, own, id)
		}
		return s.backups.Body(ctx, s.bodies, id)
	}
	return &s, err
}

func (c *clusterRestore) loadMetadata(ctx context.Context) (err error) {
	steps, all, asOf := c.target.Loaded()
	if c.result.Resumed = steps > 0 || all; all {
		if asOf != 0 {
			c.result.AsOf = time.Unix(0, asOf)
		}
		return nil
	}
	c.opt.Cluster.Step("restoring metadata")
	if found := c.s.found; found != nil {
		_, parts, _ := found.Checkpoint()
		found.SkipParts = steps // the log is repeated
		_, c.result.AsOf, err = c.s.read(ctx, func(d volume.Delta) error {
			steps = min(steps+1, parts)
			return c.target.Load(ctx, steps, d)
		})
	} else {
		const scale = 1000 // of the progress within a step
		parts := c.s.backup.Parts
		for c.result.AsOf = c.s.backup.Time; steps < len(parts) && err == nil; steps++ {
			err = c.s.backups.Read(ctx, parts[steps:steps+1], func(d volume.Delta) error { return c.target.Load(ctx, steps, d) },
				func(done, total int64) { c.opt.Progress(int64(steps)*scale+done*scale/total, int64(len(parts))*scale) })
		}
	}
	if err != nil {
		return err
	}
	if !c.result.AsOf.IsZero() {
		asOf = c.result.AsOf.UnixNano()
	}
	return c.target.EndLoad(ctx, asOf)
}

func (c *clusterRestore) restoreVolumes(ctx context.Context) error {
	c.opt.Cluster.Step("restoring the bodies of accounts")
	volumes, err := c.target.Volumes(ctx)
	if err != nil {
		return err
	}
	root, err := c.cluster.Root(ctx)
	if err != nil {
		return err
	}
	needsName := map[objstore.VolumeID]bool{}
	for _, v := range volumes {
		needsName[v.ID] = !v.Removed
	}
	in := newInventory(memoryState{root})
	if c.accounts, err = in.nameAccounts(ctx, needsName); err != nil {
		return err
	}
	c.result.MetadataErrors = in.metadataErrors
	defer c.result.sort()
	total := int64(len(volumes))
	return c.target.Visit(ctx, c.restoreVolume, func(done int64) { c.opt.Progress(min(done, total), total) })
}

func (c *clusterRestore) restoreVolume(ctx context.Context, vol objstore.VolumeID, keys volume.View) (clean bool, _ error) {
	in, r := newInventory(memoryState{keys}), &rebuild{opt: c.opt, keys: c.keys, fallback: c.fallback}
	r.opt.Progress = func(int64, int64) {}
	if err := in.add(ctx, vol, c.keys); err != nil {
		return false, err
	}
	if len(in.chunks) > 0 {
		s, err := c.s.ofVolume(ctx, vol)
		if err := in.noteDamage(err); err != nil {
			return false, err
		}
		if err := r.fetchChunks(ctx, s, in, in.available(), c.cluster.PutChunk); err != nil {
			return false, err
		}
		if err := r.recoverChunks(ctx, in, c.cluster.PutChunk); err != nil {
			return false, err
		}
	}
	r.countLost(in)
	f, err := in.checkVolumes(ctx, c.accounts)
	if err != nil {
		return false, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	all := &c.result
	all.Lost, all.FromBackup, all.LostFiles = all.Lost+r.result.Lost, all.FromBackup+r.result.FromBackup, all.LostFiles+f.LostFiles
	all.LostPaths, all.KeyErrors = append(all.LostPaths, f.LostPaths...), append(all.KeyErrors, f.KeyErrors...)
	all.MetadataErrors = append(all.MetadataErrors, f.MetadataErrors...)
	return !f.Incomplete(), nil
}

// originalMap returns the store's map with the pools as its cluster had them. Those of a
// single-node store get the size of a new cluster's.
func originalMap(about *About) *objstore.Map {
	cm := about.Map.Clone()
	for i := range cm.Pools {
		if p := &cm.Pools[i]; p.Outside == nil {
			was := recordedLayout(about, p.Name)
			if was == nil {
				was = &PoolLayout{Size: 3, MinSize: 2, PGs: p.PGs}
			}
			p.Size, p.MinSize, p.PGs, p.Coding, p.Class = was.Size, was.MinSize, was.PGs, was.Coding, was.Class
		}
	}
	return cm
}

func recordedLayout(about *About, pool string) *PoolLayout {
	if l := about.Layout; l != nil {
		if i := slices.IndexFunc(l.Pools, func(p PoolLayout) bool { return p.Name == pool }); i >= 0 {
			return &l.Pools[i]
		}
	}
	return nil
}

// clusterChanges compares the original with the cluster that is restored from it.
func clusterChanges(about *About, now *objstore.Map) []Change {
	c := changes{}
	c.add("", "id", about.FSID, now.FSID)
	if l := about.Layout; l != nil && l.OSDs > 0 {
		c.add("", "flags", strings.Join(l.Flags, ","), strings.Join(now.Flags, ","))
		c.add("", "ratios", ratiosText(l.Ratios), ratiosText(now.Ratios))
		if l.BalancerOff && !now.Balancer.Off {
			c.add("", "balancer", "off", "on")
		}
	}
	for _, was := range originalMap(about).Pools {
		p, layout := now.Pool(was.ID), site.Describe(&was)
		switch {
		case was.Outside != nil:
		case about.Layout == nil:
			layout = "not recorded by the release that wrote this copy"
		case about.Layout.OSDs == 0:
			layout = "1"
		default:
			c.add(was.Name, "pgs", strconv.Itoa(was.PGs), strconv.Itoa(p.PGs))
		}
		c.add(was.Name, "layout", layout, site.Describe(p))
	}
	return c
}
