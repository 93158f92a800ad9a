package osd

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/volume"
)

// A client with a delegation creates files without asking, so an account keeps its
// delegation only while it has room for everything that a client may leave uncommitted.
const (
	delegationBytes = 8 << 20
	delegationFiles = 4096
)

// Quotas implements quota.Reader.
func (o *OSD) Quotas(ctx context.Context, pg uint32, ino objstore.Ino) (quota.Status, error) {
	s, err := o.mailQuotas(ctx, pg, ino)
	if err != nil || s == s.ForSearchIndexes() {
		return s, err
	}
	index, err := view(o, pg, func(v volume.View) (bool, error) { return volume.IsSearchIndex(v, ino) })
	if index {
		s = s.ForSearchIndexes()
	}
	return s, err
}

// mailQuotas is Quotas for an inode that is not a search index.
func (o *OSD) mailQuotas(ctx context.Context, pg uint32, ino objstore.Ino) (s quota.Status, err error) {
	dirs := []objstore.Ino{ino}
	if ino.Volume() == objstore.RootVolume {
		limit, err := view(o, pg, func(v volume.View) (quota.Amount, error) { return volume.Quota(v, ino) })
		if err != nil || limit == (quota.Amount{}) {
			return s, err
		}
	} else if s.Account, dirs, err = o.accountQuota(pg, ino.Volume()); err != nil {
		return s, err
	}
	s.Domain = o.domains.Tightest(ctx, dirs)
	return s, nil
}

// accountQuota returns an account's usage and the directories whose quotas apply to it.
func (o *OSD) accountQuota(pg uint32, vol objstore.VolumeID) (u quota.Usage, dirs []objstore.Ino, err error) {
	err = o.View(pg, func(v volume.View) error {
		root, err := volume.GetAttr(v, objstore.VolumeRoot(vol))
		if err != nil {
			return err
		}
		above, err := volume.AncestorsOf(v, vol)
		if dirs = above.After(root.Parent); err == nil {
			u, err = volume.QuotaUsage(v, vol)
		}
		return err
	})
	// At depth 1 the root can have a quota, and no account lists it as an ancestor.
	if m, root := o.Map(), objstore.VolumeRoot(objstore.RootVolume); m.HashedHomes && m.VolumeDepth == 1 && !slices.Contains(dirs, root) {
		dirs = append(dirs, root)
	}
	return u, dirs, err
}

func (o *OSD) quotasApply(vol objstore.VolumeID) bool {
	return vol != objstore.RootVolume
}

// quotaRefusal returns an error if c creates a file in an account that has used up a
// quota. It returns nil if the usage is unknown, and for a replay, which was acknowledged.
func (o *OSD) quotaRefusal(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change) error {
	if put, ok := c.(objstore.PutFile); ok && put.Ino == 0 {
		c = objstore.Create{Parent: put.Path.Top, Mode: objstore.ModeRegular} // like a link, it is exempt under no name
	}
	create, ok := c.(objstore.Create)
	if !ok || r.Made != 0 || !o.quotasApply(c.Volume()) || quota.Exempt(create) {
		return nil
	}
	s, err := o.mailQuotas(ctx, pg, create.Parent)
	if maildir.IsSearchIndex(create.Name) {
		s = s.ForSearchIndexes()
	}
	if room := s.Room(); err == nil && (room.Bytes == 0 || room.Files == 0) {
		return fmt.Errorf("create %q in %v: %w", create.Name, create.Parent, objstore.Quota)
	}
	return nil
}

// nearQuota reports whether an account is too close to a quota for a delegation.
func (o *OSD) nearQuota(pg uint32, vol objstore.VolumeID) bool {
	if !o.quotasApply(vol) {
		return false
	}
	account, dirs, err := o.accountQuota(pg, vol)
	if err != nil {
		return false
	}
	s := quota.Status{Account: account, Domain: o.domains.LastTightest(dirs)}
	room := s.Room()
	return min(room.Bytes, s.ForSearchIndexes().Room().Bytes) < delegationBytes || room.Files < delegationFiles
}

// farFromQuota is the opposite of nearQuota for an account whose domain this OSD may not have read yet.
func (o *OSD) farFromQuota(ctx context.Context, pg uint32, vol objstore.VolumeID) bool {
	if !o.quotasApply(vol) {
		return true
	}
	_, err := o.mailQuotas(ctx, pg, objstore.VolumeRoot(vol))
	return err == nil && !o.nearQuota(pg, vol)
}

// endDelegationsNearQuota tells the client to send the next changes of such accounts to the leader.
func (o *OSD) endDelegationsNearQuota(pg uint32, list []objstore.Made, out []objstore.Outcome) {
	near := map[objstore.VolumeID]bool{}
	for i, m := range list {
		vol := m.Change.Volume()
		if _, known := near[vol]; !known {
			near[vol] = o.nearQuota(pg, vol) || o.underHold(pg, vol)
		}
		if near[vol] {
			out[i].Next = 0
		}
	}
}
