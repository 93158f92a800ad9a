package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
	"pillarbox/objstore/seal"
)

func (m *mount) serveTrash(s *adminapi.Server, store adminapi.Enforcer) {
	adminapi.TrashRules.Serve(s, func(ctx context.Context, _ none) (adminapi.TrashSettings, error) {
		cm, err := m.latestMap(ctx)
		if err != nil {
			return adminapi.TrashSettings{}, err
		}
		return adminapi.TrashSettingsOf(cm), nil
	})
	adminapi.ServeResult(s, adminapi.ListTrash, func(ctx context.Context, r adminapi.TrashRequest) ([]adminapi.TrashEntry, error) {
		entries, err := m.Client.Trash(ctx, r.Volume, r.After)
		page := make([]adminapi.TrashEntry, len(entries))
		for i, e := range entries {
			page[i].Name, e.Name = []byte(e.Name), ""
			page[i].Entry = e
		}
		return page, err
	})
	adminapi.ServeResult(s, adminapi.QuotasOfDir, m.quotasOfDir)
	adminapi.ServeResult(s, adminapi.StatTrashed, m.statTrashed)
	adminapi.ServeResult(s, adminapi.PathOfDir, m.FS.PathOf)
	adminapi.ServeResult(s, adminapi.ReadTrashed, m.readTrashed)
	adminapi.ServeResult(s, adminapi.SeekTrashed, m.seekTrashed)
	adminapi.EmptyTrash.Serve(s, store, func(ctx context.Context, c objstore.EmptyTrash) (none, error) {
		for {
			if res, err := m.Store.Store.Apply(ctx, c, objstore.Committed); err != nil || res.Orphan == 0 {
				return none{}, err
			}
		}
	})
	adminapi.SetTrashedKey.Serve(s, store, func(ctx context.Context, k adminapi.VolumeKey) (none, error) {
		return none{}, m.FS.SetXattr(ctx, objstore.SetXattr{Ino: objstore.VolumeRoot(k.Volume), Name: seal.KeyAttr, Value: k.Key})
	})
	adminapi.MarkRestored.Serve(s, store, func(ctx context.Context, id objstore.TrashID) (none, error) {
		return none{}, m.FS.SetXattr(ctx, objstore.SetXattr{Ino: id.Ino, Name: restoredAttr(id)})
	})
	adminapi.ServeResult(s, adminapi.WasRestored, func(ctx context.Context, id objstore.TrashID) (bool, error) {
		_, err := m.Client.GetXattr(ctx, id.Ino, restoredAttr(id))
		if errors.Is(err, objstore.NoAttr) || objstore.Gone(err) {
			return false, nil
		}
		return err == nil, err
	})
	adminapi.ServeResult(s, adminapi.HealthCodes, m.healthCodes)
	adminapi.CopyXattrs.Serve(s, store, func(ctx context.Context, p adminapi.InodePair) (none, error) {
		return none{}, m.copyXattrs(ctx, p.From, p.To)
	})
}

// healthTimeout keeps a restore from waiting for monitors that are down.
const healthTimeout = 10 * time.Second

// healthCodes also asks the monitors, because only they know of damage on a cluster's OSDs.
func (s *Store) healthCodes(ctx context.Context, _ none) (codes []objstore.HealthCode, _ error) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	checks := s.health(ctx).Checks
	if s.Local == nil {
		cluster, err := monapi.GetStatus.Call(ctx, s.Command, monapi.None{})
		if err != nil {
			return nil, err
		}
		checks = append(checks, cluster.Checks...)
	}
	for _, c := range checks {
		codes = append(codes, objstore.HealthCode(c.Code))
	}
	return codes, nil
}

func restoredAttr(id objstore.TrashID) string {
	return fmt.Sprint(objstore.RestoredAttrPrefix, id.Deleted)
}

func (s *Store) statTrashed(ctx context.Context, ino objstore.Ino) (inode merge.Inode, err error) {
	if inode.Attr, err = s.Client.GetAttr(ctx, ino); err != nil {
		return inode, err
	}
	if inode.Attr.HasIdentity() {
		holds, err := objstore.ReadHolds(ctx, s.Client.Map(), s.Client, inode.Attr)
		if err != nil {
			return inode, err
		}
		inode.Held = len(holds) > 0
		inode.HeldAll = slices.ContainsFunc(holds, func(h objstore.Hold) bool { return !slices.Contains(h.Above, ino) })
		above, err := objstore.ReadAncestors(ctx, s.Client, inode.Attr.Parent)
		if err != nil {
			return inode, err
		}
		cm, dirs := s.Client.Map(), above.After(ino, inode.Attr.Parent)
		holds = slices.DeleteFunc(holds, func(h objstore.Hold) bool { return slices.Contains(h.Above, ino) })
		inode.CompleteSince, inode.PreservedSince = cm.TrashCompleteSince(dirs, holds, time.Now()), cm.TrashHistory.PreservedSince
		inode.NoTrash = ino.IsVolumeRoot() && !inode.Held && cm.Trash.RetentionNested(ino.Volume(), inode.Attr.Parent, above) == 0
	}
	if ino.IsVolumeRoot() {
		owner, err := direct.Source{FS: s.FS}.Owner(ctx, s.Client.Map(), "", inode.Attr)
		if err != nil {
			return inode, err
		}
		inode.Owner = &owner
		if inode.BucketOwner, err = (direct.Source{FS: s.FS}).BucketOwner(ctx, ino.Volume()); err != nil {
			return inode, err
		}
	}
	if inode.Changes, err = (direct.Source{FS: s.FS}).Changes(ctx, inode.Attr); err != nil {
		return inode, err
	}
	if inode.Key, err = s.FS.GetXattr(ctx, ino, seal.KeyAttr); errors.Is(err, objstore.NoAttr) {
		err = nil
	}
	return inode, err
}

func (s *Store) readTrashed(ctx context.Context, r adminapi.ByteRange) ([]byte, error) {
	return direct.Source{FS: s.FS}.Read(ctx, r.Ino, r.Off, r.Len)
}

// seekTrashed returns a file's first run of data at or after r.Off. Its length is 0 if there is none.
func (s *Store) seekTrashed(ctx context.Context, r adminapi.ByteRange) (_ adminapi.ByteRange, err error) {
	r.Off, r.Len, err = direct.Source{FS: s.FS}.NextData(ctx, r.Ino, r.Off)
	return r, err
}

func (s *Store) copyXattrs(ctx context.Context, from, to objstore.Ino) error {
	names, err := s.Client.ListXattr(ctx, from)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == seal.KeyAttr || name == mailmerge.FormerAttr || objstore.IsHoldAttr(name) {
			continue
		}
		value, err := s.Client.GetXattr(ctx, from, name)
		if err == nil {
			err = s.FS.SetXattr(ctx, objstore.SetXattr{Ino: to, Name: name, Value: value, CreateOnly: name == seal.PolicyAttr})
		}
		if err != nil && !errors.Is(err, objstore.Exist) {
			return err
		}
	}
	return nil
}

func (s *Store) quotasOfDir(ctx context.Context, dir objstore.Ino) (q merge.Quotas, err error) {
	q.Status = s.Client.Quotas(ctx, dir)
	if !dir.IsVolumeRoot() {
		return q, nil
	}
	if q.Own, err = quota.Get(ctx, s.Client, dir); err != nil {
		return q, err
	}
	usage, err := s.Client.Usage(ctx, []objstore.VolumeID{dir.Volume()})
	q.Used = usage[dir.Volume()].Used
	return q, err
}
