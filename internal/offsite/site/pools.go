package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"pillarbox/internal/core/plural"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/crush"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool/poolconf"
)

const (
	defaultSize = 3
	defaultPGs  = 128
	// replicasPerOSD limits how far a small cluster follows the splits of a large one.
	replicasPerOSD = 256
)

// poolPlan decides how a cluster stores the pools of another store. Pool IDs are part of
// chunk IDs, so they stay. An external location is never shared.
type poolPlan struct {
	layouts  Layouts
	external poolconf.Files // the cluster's own locations for external pools
	shrink   bool           // adapt a pool that does not fit, instead of refusing it

	filled      bool // the cluster's pools hold mail of the store, and keep their layout
	keepRemoved bool // pools that the store no longer has may still be in use

	shipped, takeOver bool // see Origin
}

func (plan poolPlan) settings(ctx context.Context, from, to *objstore.Map) (*monapi.SiteSettings, error) {
	s := &monapi.SiteSettings{Rules: from.Rules, Trash: from.Trash, Holds: from.Holds, Tier: from.Tier, Compression: from.Compression, TrashHistory: from.TrashHistory}
	s.HashedHomes, s.Format = from.HashedHomes, from.Format
	var errs []error
	for _, source := range from.Pools {
		p, err := plan.pool(ctx, source, to)
		s.Pools, errs = append(s.Pools, p), append(errs, err)
	}
	for _, p := range to.Pools {
		if plan.keepRemoved && from.Pool(p.ID) == nil {
			for slices.ContainsFunc(s.Pools, func(other objstore.Pool) bool { return other.Name == p.Name }) {
				p.Name += "-removed"
			}
			s.Pools = append(s.Pools, p)
		}
	}
	return s, errors.Join(errs...)
}

func (plan poolPlan) pool(ctx context.Context, source objstore.Pool, to *objstore.Map) (p objstore.Pool, err error) {
	switch have, file := to.Pool(source.ID), plan.external[source.Name]; {
	case file != "" && plan.takeOver:
		source.Outside, err = poolconf.Public("", file)
		return source, err
	case plan.filled && have != nil:
		p = *have
		p.Name, p.ChunkSize = source.Name, source.ChunkSize
	case file != "":
		return externalPool(ctx, source, file, to.FSID)
	default:
		if p, err = plan.localPool(source, to); err != nil {
			return p, err
		}
	}
	if n := min(source.PGs, replicasPerOSD*to.Domains(crush.OSD)/p.Size); p.Kind == objstore.MetaPool && n > max(p.PGs, p.TargetPGs) {
		p.FirstPGs, p.TargetPGs = p.InitialPGs(), n
	}
	return p, nil
}

func externalPool(ctx context.Context, source objstore.Pool, file, fsid string) (objstore.Pool, error) {
	if source.Outside == nil {
		return source, fault.Usage.Errorf("pool %s is on OSDs and may hold unencrypted mail, so it cannot become external", source.Name)
	}
	_, err := poolconf.Claim(ctx, "", file, fsid)
	if err == nil {
		source.Outside, err = poolconf.Public("", file)
	}
	return source, err
}

func (plan poolPlan) localPool(source objstore.Pool, to *objstore.Map) (objstore.Pool, error) {
	p, want := objstore.Pool{ID: source.ID, Name: source.Name, Kind: source.Kind, PGs: source.PGs, ChunkSize: source.ChunkSize}, LayoutOf(&source)
	if source.Kind == objstore.MetaPool { // its groups exist already
		p = *to.Meta()
		p.Name, p.Upmaps, p.Leaders = source.Name, nil, nil
	}
	p.Autoscale = cmp.Or(p.Autoscale, source.Autoscale)
	if source.Outside != nil {
		p.PGs, want = defaultPGs, Layout{Size: defaultSize, Domain: crush.Host}
	}
	given, mapped := plan.layouts[source.Name]
	switch {
	case mapped:
		want = given
	case plan.shrink:
		want = want.shrunk(to)
	case source.Outside != nil:
		var inPlace string
		if plan.shipped {
			inPlace = "; if the original store is lost, add --take-over instead, which leaves the bodies in place and fences that store"
		}
		return p, fault.Usage.Errorf("pool %s is external; give it a new location with --new-pool %[1]s=FILE, or store it on the OSDs with --map-pool %[1]s=%v%s", source.Name, want.shrunk(to), inPlace)
	case want.isPlain() && len(to.Servers()) == 1: // as in a drill; setup adds the copies again when servers join
		want = want.shrunk(to)
	}
	if p = want.of(p); !want.fits(to) {
		return p, fault.Usage.Errorf("pool %s (%v) needs %s (%s), and the cluster has %d; add OSDs, or use --map-pool %[1]s=%[6]v",
			p.Name, want, plural.Count(want.Size, "failure domain", "failure domains"), p.DomainName(), want.domains(to), want.shrunk(to))
	}
	if want == LayoutOf(&source) {
		p.MinSize, p.FailureDomain = source.MinSize, source.FailureDomain
	}
	return p, nil
}

// Describe returns a pool's layout or provider.
func Describe(p *objstore.Pool) string {
	if p.Outside != nil {
		return fmt.Sprint("external, ", p.Outside.Type)
	}
	return LayoutOf(p).String()
}
