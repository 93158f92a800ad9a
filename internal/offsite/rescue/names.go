package rescue

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// unnamedDir, in the root directory, receives the accounts whose names are unknown.
const unnamedDir = ".rescued"

// accountOn returns a source's replica of a volume, or nil if only the traces of its removal are left.
func (all sources) accountOn(ctx context.Context, s *source, vol objstore.VolumeID) (*account, error) {
	var exists, inUse bool
	attr, err := read(s.disk, vol, func(v volume.View) (_ objstore.Attr, err error) {
		if exists, inUse, err = volume.NeedsName(v, vol); err != nil {
			return objstore.Attr{}, err
		}
		return volume.GetAttr(v, objstore.VolumeRoot(vol))
	})
	if objstore.Gone(err) && (!exists || !inUse) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if name := all.nameOf(ctx, s, vol); name != nil {
		a := s.newAccount(name.parent.child(name.name, attr), !inUse)
		a.borrowed = s.catalog.accounts[vol] == nil
		return a, nil
	}
	above, err := s.to.ancestors(ctx, attr.Parent) // the source may lack the root volume
	if err != nil {
		return nil, err
	}
	top, err := s.placeholder(ctx, attr, above)
	if err != nil {
		return nil, err
	}
	a := s.newAccount(top, !inUse)
	a.unnamed, a.holds = true, s.from.holdsOn(attr.Ino, attr.Parent, above)
	return a, nil
}

// placeholder names an account that no source has a name for. It stays in its domain if that has
// a hold, or has a name that has lost this volume. Such a name is probably the right one.
func (s *source) placeholder(ctx context.Context, top objstore.Attr, above objstore.Ancestors) (*node, error) {
	vol, dirAttr := top.Ino.Volume(), objstore.Attr{Mode: objstore.ModeDir | 0o755}
	name, inDomain := fmt.Sprint("rescued-account-", vol), len(s.to.holdsOn(top.Ino, top.Parent, above)) > 0
	there, err := s.to.inode(ctx, top.Ino)
	if err != nil {
		return nil, err
	}
	parent, err := s.to.inode(ctx, top.Parent)
	if err != nil {
		return nil, err
	}
	hasDomain := parent != nil && parent.IsDir() && parent.Nlink > 0
	if hasDomain && there == nil {
		for e, err := range objstore.Entries(ctx, s.to, top.Parent) {
			if err != nil {
				return nil, err
			} else if e.Ino == top.Ino {
				name, inDomain = fmt.Sprint(e.Name, ".rescued-", vol), true
			}
		}
	}
	if hasDomain && inDomain {
		domain, err := s.to.PathOf(ctx, top.Parent)
		return nodeAt(domain, dirAttr).child(name, top), err
	}
	dir := nodeAt(unnamedDir, dirAttr)
	dir.encrypts, err = s.from.Encrypted(ctx, vol)
	return dir.child(name, top), err
}

// nameOf returns the name of a volume on a source, or nil. Another source's root volume counts
// only without a sign of a fork between the two, after which the ID may name another person.
func (all sources) nameOf(ctx context.Context, s *source, vol objstore.VolumeID) (name *node) {
	if own := s.catalog.accounts[vol]; own != nil {
		return own
	}
	for _, other := range all {
		n := other.catalog.accounts[vol]
		if n == nil || !s.knows(other) || !other.knows(s) {
			continue
		}
		if proven, _ := s.sharesVolume(ctx, vol, other.from); other.disk.has(vol) && !proven {
			continue
		}
		if name != nil && name.path() != n.path() {
			return nil
		}
		name = n
	}
	return name
}

// knows reports whether the source's last map has the other's OSD as a member.
func (s *source) knows(other *source) bool {
	self := other.cm.OSD(other.disk.id)
	return self != nil && s.cm.FSID == other.cm.FSID && isMember(s.cm, *self)
}

func isMember(cm *objstore.Map, o objstore.OSDInfo) bool {
	listed := cm.OSD(o.ID)
	return listed != nil && listed.UUID == o.UUID && !slices.Contains(cm.FencedOSDs(), o.ID)
}
