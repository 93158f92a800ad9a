package shipping

import (
	"fmt"
	"strconv"
	"strings"

	"pillarbox/internal/plural"
	"pillarbox/objstore"
)

// Layout holds the settings of a cluster that About.Map, the map of a single-node
// store, cannot express. It is empty for a single-node store.
type Layout struct {
	OSDs        int             `json:"osds,omitempty"`
	Pools       []PoolLayout    `json:"pools,omitempty"`
	Flags       []string        `json:"flags,omitempty"`
	Ratios      objstore.Ratios `json:"ratios,omitzero"`
	BalancerOff bool            `json:"balancer_off,omitempty"`
}

// PoolLayout describes how a cluster stored a pool on its OSDs.
type PoolLayout struct {
	Name    string               `json:"name"`
	Size    int                  `json:"size"`
	MinSize int                  `json:"min_size"`
	PGs     int                  `json:"pgs"`
	Coding  *objstore.Coding     `json:"coding,omitempty"`
	Class   objstore.DeviceClass `json:"class,omitempty"`
}

// LayoutOf returns the layout of a cluster.
func LayoutOf(cm *objstore.Map) *Layout {
	l := &Layout{OSDs: len(cm.OSDs), Flags: cm.Flags, Ratios: cm.Ratios, BalancerOff: cm.Balancer.Off}
	for _, p := range cm.Pools {
		if p.Outside == nil {
			l.Pools = append(l.Pools, PoolLayout{Name: p.Name, Size: p.Size, MinSize: p.MinSize, PGs: p.PGs, Coding: p.Coding, Class: p.Class})
		}
	}
	return l
}

// Change is a setting that a restored store does not have as the original had it.
type Change struct {
	Pool    string `json:"pool,omitempty"` // its original name; empty for a setting of the store
	Setting string `json:"setting"`
	Was     string `json:"was"`
	Now     string `json:"now"`
}

type changes []Change

func (c *changes) add(pool, setting, was, now string) {
	if was != now {
		*c = append(*c, Change{pool, setting, was, now})
	}
}

// changesOf compares the original with the store that is restored from it. A detached
// store has the map that detachedMap returns.
func changesOf(about *About, detached bool) []Change {
	c := changes{}
	if about.Layout == nil {
		c.add("", "layout", "not recorded by the release that wrote this copy", "single node, without any replicas, erasure coding or device classes")
	} else if about.Layout.OSDs > 0 {
		c.addCluster(about.Layout, about.Map)
	}
	if detached {
		c.add("", "id", about.FSID, "a new ID")
		for i, local := range detachedMap(about.Map).Pools {
			if p := about.Map.Pools[i]; p.Outside != nil {
				c.add(p.Name, "location", "external, "+p.Outside.Type, "local pool "+local.Name)
			}
		}
	}
	return c
}

func (c *changes) addCluster(l *Layout, restored *objstore.Map) {
	c.add("", "layout", fmt.Sprintf("cluster of %s", plural.Count(l.OSDs, "OSD", "OSDs")), "single node, without the cluster's members and certificates")
	c.add("", "flags", strings.Join(l.Flags, ","), strings.Join(restored.Flags, ","))
	c.add("", "ratios", ratiosText(l.Ratios), ratiosText(restored.Ratios))
	if l.BalancerOff {
		c.add("", "balancer", "off", "on")
	}
	for _, was := range l.Pools {
		now := restored.PoolNamed(was.Name)
		if now == nil {
			continue
		}
		if was.Coding != nil {
			c.add(was.Name, "erasure_coding", fmt.Sprintf("%d+%d", was.Coding.K, was.Coding.M), "")
		} else {
			c.add(was.Name, "size", strconv.Itoa(was.Size), strconv.Itoa(now.Size))
		}
		c.add(was.Name, "min_size", strconv.Itoa(was.MinSize), strconv.Itoa(now.MinSize))
		c.add(was.Name, "class", string(was.Class), string(now.Class))
		c.add(was.Name, "pgs", strconv.Itoa(was.PGs), strconv.Itoa(now.PGs))
	}
}

func ratiosText(r objstore.Ratios) string {
	r = r.Used()
	return fmt.Sprintf("nearfull %g, backfillfull %g, full %g", r.NearFull, r.BackfillFull, r.Full)
}
