package site

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/offsite"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/leader"
	"pillarbox/objstore/volume"
	"pillarbox/osd/siteapi"
)

// Origin describes the state that a cluster is restored from.
type Origin struct {
	Source  string        // see objstore.Site
	Map     *objstore.Map // with the original layout of the pools
	Session uint64        // at least the highest ID that its chunks use
	Users   []monapi.S3User
	Backups monapi.BackupPolicy
	Alerts  *monapi.KeptAlerts // nil if the original had none
	Access  monapi.AccessTokens

	BackedUp bool  // see shipping.About
	Bytes    int64 // a lower bound of its size

	Shipped    bool // it is no backup
	SingleNode bool
	TakeOver   bool // Access.Pools names the store's own locations, which the caller transfers
}

// takeOverPrefix begins the Site.Source of a restore with Origin.TakeOver.
const takeOverPrefix = "takeover of "

func takesOver(s objstore.Site) bool { return strings.HasPrefix(s.Source, takeOverPrefix) }

// Restore fills a cluster. The caller loads the metadata in numbered steps, visits the
// volumes to store their chunks, and calls Finish. Each phase resumes after a failure.
type Restore struct {
	c       *Cluster
	layout  *objstore.Map
	writers []*writer // by group
	cursors []cursor

	buffered int // bytes
}

// cursor is the position of a lane in a restore.
type cursor struct {
	Steps  uint64            // of the metadata that all lanes have; only in the first lane
	Loaded bool              // all steps are done; likewise
	AsOf   int64             // of the loaded state, in nanoseconds since 1970; likewise
	Volume objstore.VolumeID // the lane's volumes below it are restored without a finding
}

// BeginRestore checks that the cluster is empty and can hold the pools, and makes it read-only.
// It also accepts a cluster in which a restore of the same store was interrupted.
func (c *Cluster) BeginRestore(ctx context.Context, o Origin, layouts Layouts) (*Restore, error) {
	was := c.Map().Site
	if o.TakeOver {
		o.Source = takeOverPrefix + o.Source
	}
	// The last step of a takeover gives the shipped data this cluster's FSID.
	sameStore := was.Peer == o.Map.FSID || takesOver(was) && o.Map.FSID == c.Map().FSID
	switch {
	case was.Role == objstore.SiteAlone:
		if err := errors.Join(c.checkEmpty(ctx, o.Map.VolumeDepth), c.checkSpace(ctx, o)); err != nil {
			return nil, err
		}
	case was.Role != objstore.SiteRestoring || !sameStore:
		return nil, fault.Foreign.Errorf("the cluster has the role %s for store %s; --conf must name a new, empty cluster", was.Role, was.Peer)
	case takesOver(was) && !o.TakeOver:
		return nil, fault.Usage.Errorf("the interrupted restore of this cluster had --take-over; repeat it with that flag")
	case o.TakeOver && !takesOver(was):
		return nil, fault.Usage.Errorf("the interrupted restore of this cluster copies the external pools; --take-over needs a new, empty cluster")
	}
	for name := range c.access.Pools {
		if o.Map.PoolNamed(name) == nil {
			return nil, fault.Usage.Errorf("--new-pool: the store has no pool %q", name)
		}
	}
	if err := layouts.check(o.Map); err != nil {
		return nil, err
	}
	err := c.change(ctx, func(s monapi.SiteState, req *monapi.SiteChange) (err error) {
		if req.Site.Since != was.Since && req.Site.Source != o.Source {
			return errRoleChanged
		}
		plan := poolPlan{layouts: layouts, external: c.access.Pools, filled: req.Site.Role == objstore.SiteRestoring}
		plan.shipped, plan.takeOver, plan.shrink = o.Shipped, o.TakeOver, o.TakeOver && o.SingleNode
		req.Site, req.Session = objstore.Site{Role: objstore.SiteRestoring, Peer: o.Map.FSID, Source: o.Source}, o.Session+sessionMargin
		req.Ratios = o.Map.Ratios
		req.Settings, err = plan.settings(ctx, o.Map, s.Map)
		return err
	})
	if err != nil {
		return nil, err
	}
	if o.TakeOver { // from now on only a shipper deletes in the external pools
		if _, err := call(ctx, c, monapi.SetFlag, monapi.Flag{Name: objstore.FlagShipped}); err != nil {
			return nil, err
		}
		if _, err := c.state(ctx); err != nil {
			return nil, err
		}
	}
	if o.Backups.MaxAgeSeconds > 0 {
		if err := c.setBackupPolicy(ctx, o.Backups); err != nil {
			return nil, err
		}
	}
	if o.BackedUp {
		if err := c.expectBackups(ctx); err != nil {
			return nil, err
		}
	}
	if o.Alerts != nil {
		if _, err := call(ctx, c, monapi.AlertsRestore, *o.Alerts); err != nil {
			return nil, err
		}
	}
	since := c.Map().Site.Since
	if err := errors.Join(c.setUsers(ctx, since, o.Users), c.setAccessTokens(ctx, o.Access), c.openChunks(ctx), c.awaitSplits(ctx)); err != nil {
		return nil, err
	}
	r := &Restore{c: c, layout: c.Map()}
	if r.layout.Site.Since != since {
		return nil, errRoleChanged
	}
	return r, r.claim(ctx)
}

func (c *Cluster) checkSpace(ctx context.Context, o Origin) error {
	st, err := call(ctx, c, monapi.GetStatus, monapi.None{})
	if err != nil {
		return err
	}
	for _, disk := range st.OSDs {
		if disk.In && !disk.Up {
			return fmt.Errorf("osd.%d is down; start all OSDs first", disk.ID)
		}
		if disk.In && disk.Report == nil { // it has just started
			return nil
		}
	}
	if (len(c.access.Pools) == 0 || o.TakeOver) && uint64(o.Bytes) > st.Free {
		return fmt.Errorf("one copy of the mail takes %s, and the cluster has %s free; add OSDs: %w", humanize.IBytes(uint64(o.Bytes)), humanize.IBytes(st.Free), objstore.NoSpace)
	}
	return nil
}

// awaitSplits waits while the monitors raise the number of groups.
func (c *Cluster) awaitSplits(ctx context.Context) error {
	for c.Map().Meta().TargetPGs != 0 {
		before := c.Map().Meta().PGs
		err := offsite.Retry(ctx, commandTime, func() error {
			if meta := c.Map().Meta(); meta.PGs == before && meta.TargetPGs != 0 {
				return fmt.Errorf("the metadata pool has only %d of %d groups; see 'pillarbox health': %w", before, meta.TargetPGs, objstore.Unavailable)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Restore) claim(ctx context.Context) error {
	r.writers, r.cursors = make([]*writer, r.layout.Meta().PGs), make([]cursor, r.layout.Meta().PGs)
	err := r.c.Each(ctx, offsite.GroupsOf(r.layout), func(ctx context.Context, pg uint32) error {
		return offsite.Retry(ctx, commandTime, func() error {
			w, stored, err := r.c.claim(ctx, r.layout, laneOf(r.layout, pg))
			_, _ = binary.Decode(stored, binary.BigEndian, &r.cursors[pg]) // without one, the lane starts again
			r.writers[pg] = w
			return err
		})
	})
	if err != nil || r.cursors[0] != (cursor{}) {
		return err
	}
	clear(r.cursors)
	return r.clear(ctx)
}

// sweep visits all volumes. It repeats a visit after a temporary failure.
func (r *Restore) sweep(ctx context.Context, visit offsite.Visitor) error {
	return r.c.Sweep(ctx, r.layout, objstore.RootVolume, objstore.MaxVolume+1, func(ctx context.Context, v *offsite.Volume) error {
		err := visit(ctx, v)
		if leader.Temporary(err) {
			return offsite.ReadError{Cause: err}
		}
		return err
	})
}

// clear deletes a new cluster's root volume, or what a restore of another state has left.
func (r *Restore) clear(ctx context.Context) error {
	var found atomic.Bool
	err := r.sweep(ctx, func(ctx context.Context, v *offsite.Volume) error {
		found.Store(true)
		w := r.writers[r.layout.Group(v.ID)]
		if err := v.Snapshot.Keys(ctx, v.ID, func(key volume.Write) error { w.add(volume.Write{Key: key.Key}); return nil }); err != nil {
			return err
		}
		return w.flush(ctx, siteapi.Commit, siteapi.Commit, nil)
	})
	if err != nil || !found.Load() {
		return err
	}
	return r.clear(ctx) // the second snapshot flushes the deletions, before the same bodies return
}

// Loaded returns how many steps an earlier run has completed. If those were all, it also
// returns the argument of EndLoad.
func (r *Restore) Loaded() (steps int, all bool, asOf int64) {
	return int(r.cursors[0].Steps), r.cursors[0].Loaded, r.cursors[0].AsOf
}

// loadBuffer is how many bytes Load collects before it writes to all groups at once.
const loadBuffer = 16 << 20

// Load adds metadata and small bodies. They follow the given number of complete steps.
func (r *Restore) Load(ctx context.Context, steps int, d volume.Delta) error {
	for _, w := range d {
		vol, ok := volume.KeyVolume(w.Key)
		if !ok {
			return fmt.Errorf("restore key %x: %w", w.Key, objstore.Corrupt)
		}
		r.writers[r.layout.Group(vol)].add(w)
		r.buffered += sizeOf(w)
	}
	if r.buffered < loadBuffer {
		return nil
	}
	return r.flush(ctx, cursor{Steps: uint64(steps)})
}

// EndLoad records that all metadata is loaded.
func (r *Restore) EndLoad(ctx context.Context, asOf int64) error {
	return r.flush(ctx, cursor{Loaded: true, AsOf: asOf})
}

func (r *Restore) flush(ctx context.Context, next cursor) error {
	err := r.c.Each(ctx, offsite.GroupsOf(r.layout), func(ctx context.Context, pg uint32) error {
		if len(r.writers[pg].pending) == 0 {
			return nil
		}
		return r.save(ctx, pg)
	})
	if err != nil {
		return err
	}
	r.buffered, r.cursors[0] = 0, next
	return r.save(ctx, 0)
}

func (r *Restore) save(ctx context.Context, pg uint32) error {
	stored, err := binary.Append(nil, binary.BigEndian, r.cursors[pg])
	if err != nil {
		return err
	}
	return r.writers[pg].flush(ctx, siteapi.Direct, siteapi.Direct, stored)
}

// Visitor restores a volume's chunks. Clean means that it has nothing to report, so a later run may skip the volume.
type Visitor func(ctx context.Context, vol objstore.VolumeID, keys volume.View) (clean bool, _ error)

// Visit calls fn concurrently for the volumes that no earlier run has finished. Progress counts all volumes.
func (r *Restore) Visit(ctx context.Context, fn Visitor, progress func(done int64)) error {
	var done atomic.Int64
	held := make([]bool, len(r.cursors)) // the group's cursor must not advance
	return r.sweep(ctx, func(ctx context.Context, v *offsite.Volume) error {
		if pg := r.layout.Group(v.ID); v.ID >= r.cursors[pg].Volume {
			keys, err := v.Load(ctx)
			if err != nil {
				return err
			}
			clean, err := fn(ctx, v.ID, keys)
			if err != nil {
				return err
			}
			split := laneOf(v.Layout, pg) != laneOf(r.layout, pg) // the volumes are then out of order
			if held[pg] = held[pg] || !clean || split; !held[pg] {
				r.cursors[pg].Volume = v.ID + 1
				if err := r.save(ctx, pg); err != nil {
					return err
				}
			}
		}
		progress(done.Add(1))
		return nil
	})
}

// Finish lets the cluster serve mail.
func (r *Restore) Finish(ctx context.Context) error {
	if err := r.c.Each(ctx, offsite.GroupsOf(r.layout), r.save); err != nil { // fails if another restore has claimed a lane
		return err
	}
	return r.c.advance(ctx, r.layout.Site, func(s *objstore.Site) { s.Role, s.Peer, s.Source = objstore.SiteAlone, "", "" })
}
