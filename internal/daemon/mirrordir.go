package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"pillarbox/internal/datadir"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/osd"
)

// lockMirrorDir locks the directory of a shipper's copy of the cluster. It also
// accepts a freshly rebuilt store, which is how another host takes over shipping.
func lockMirrorDir(path, fsid string) (d *datadir.Dir, err error) {
	if d = (&datadir.Dir{Path: path}); !d.Has(datadir.MirrorMark) {
		if d, err = datadir.Find(path); err != nil {
			return nil, err
		}
		if d.Info != nil && d.Info.FSID != fsid {
			return nil, fault.Foreign.Errorf("%s holds store %s, the cluster is %s", path, d.Info.FSID, fsid)
		}
		if st, err := ship.LoadState(path); d.Info != nil && (err != nil || st.Runs > 1) { // it may have mail that the cluster lacks
			return nil, fault.Foreign.Errorf("%s holds a store that was in use; use an empty directory or one just created by 'pillarbox restore'", path)
		}
	}
	if err := d.Create(); err != nil {
		return nil, err
	}
	if err := d.Lock(); err != nil {
		return nil, err
	}
	if err := errors.Join(durable.Write(d.File(datadir.MirrorMark), nil), d.Remove(datadir.StoreFile, datadir.MonDir), d.WritePid()); err != nil {
		return nil, errors.Join(err, d.Unlock())
	}
	return d, nil
}

// openMirror opens the OSD that holds the copy of a cluster.
func openMirror(ctx context.Context, dir *datadir.Dir, cm *objstore.Map, opt osd.Options) (_ *osd.OSD, err error) {
	opt.Dir, opt.Follows = dir.File(datadir.OSDDir), true
	if opt.Map, err = singleNodeMap(cm); err != nil {
		return nil, err
	}
	o, err := osd.Open(ctx, opt)
	if errors.Is(err, osd.ErrForeign) {
		err = fault.Foreign.Errorf("%w", err)
	}
	return o, err
}

// describeCluster describes the single-node store that is rebuilt from a cluster.
func describeCluster(cm *objstore.Map, session uint64, created time.Time) (shipping.About, error) {
	local, err := singleNodeMap(cm)
	return shipping.About{
		FSID: cm.FSID, VolumeDepth: cm.VolumeDepth, Created: created.UTC().Truncate(time.Second), Session: session,
		Map: local, Layout: shipping.LayoutOf(cm),
	}, err
}

// singleNodeMap returns the map of a single-node store that is rebuilt from the cluster.
func singleNodeMap(cm *objstore.Map) (*objstore.Map, error) {
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	m := cm.Clone()
	m.Founder, m.Mons, m.Flags, m.Ratios = "", nil, nil, objstore.Ratios{}
	m.Balancer, m.Site = objstore.Balancer{}, objstore.Site{}
	m.OSDs = []objstore.OSDInfo{{ID: 0, Host: host, Weight: 1, Up: true, In: true}}
	for i := range m.Pools {
		p := &m.Pools[i]
		p.Size, p.MinSize, p.Coding, p.Upmaps, p.Leaders, p.Class = 1, 1, nil, nil, nil, ""
		p.PGs, p.FirstPGs, p.TargetPGs, p.PlacedPGs = p.InitialPGs(), 0, 0, 0
	}
	if !m.Allows(objstore.FeatureTrash) && !m.Allows(objstore.FeatureQuotas) { // from then on, the volumes need the format
		m.Format = m.NeededFormat()
	}
	return m, m.Validate()
}
