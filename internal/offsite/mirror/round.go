package mirror

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/offsite"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// passes bounds one round, so that health can report a round that does not end.
const passes = 100

var errAccountsChange = errors.New("accounts are created or removed faster than they can be copied")

// round brings the copy up to date. It can end although groups did not respond, if
// none of their accounts was created or removed.
//
// Only those two operations span groups. The copy is consistent if, for every group, the
// root volume has no such operation on the group's accounts between its own position and
// the group's. So each pass polls some groups and then the root volume, whose changes
// name the groups for the next pass. Operations on the accounts of other groups are left
// for the next round, so the round needs no pause in them.
func (m *Mirror) round(ctx context.Context, cm *objstore.Map) (ended bool, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer func() { m.whole = ended }()
	began, root := time.Now(), cm.Group(objstore.RootVolume)
	others := slices.DeleteFunc(offsite.GroupsOf(cm), func(pg uint32) bool { return pg == root })
	var away error
	for pass, due := 0, others; pass < passes; pass++ {
		retained, err := m.pollAndRetain(ctx, cm, due, pass == 0)
		if refused(err) {
			return false, err
		}
		away = cmp.Or(away, err)
		if pass == 0 || retained || !m.rootAgrees(ctx, cm, due) {
			if err := m.update(ctx, cm, root); err != nil {
				return false, errors.Join(err, away)
			}
		}
		due = slices.DeleteFunc(slices.Clone(others), func(pg uint32) bool { return m.groups[pg].settled.Load() })
		if slices.ContainsFunc(due, func(pg uint32) bool { _, err := m.State(pg).Health(); return err != nil }) {
			return false, away
		}
		if len(due) > 0 {
			continue
		}
		if away == nil {
			m.all = began
		}
		err = m.end(ctx, cm)
		return err == nil, errors.Join(err, away)
	}
	return false, cmp.Or(away, errAccountsChange)
}

// pollAndRetain updates some groups. While that involves a snapshot, it also follows the
// logs of all other groups, which their leaders would otherwise discard, and reports that
// it did. With refresh, a group that loses its log all the same becomes due again.
func (m *Mirror) pollAndRetain(ctx context.Context, cm *objstore.Map, pgs []uint32, refresh bool) (retained bool, err error) {
	stop := offsite.Repeat(ctx, every, func(ctx context.Context) {
		if m.copying.Load() > 0 {
			retained = true
			m.followIdle(ctx, cm, refresh)
		}
	})
	err = m.poll(ctx, cm, pgs)
	stop()
	return retained, err
}

func (m *Mirror) poll(ctx context.Context, cm *objstore.Map, pgs []uint32) error {
	errs := make([]error, cm.Meta().PGs)
	err := m.Each(ctx, pgs, func(ctx context.Context, pg uint32) error {
		if errs[pg] = m.update(ctx, cm, pg); refused(errs[pg]) {
			return errs[pg]
		}
		return nil
	})
	if err != nil {
		return err
	}
	failed := slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(failed) == 0 {
		return nil
	}
	return fmt.Errorf("cannot replicate %s; first error: %w", plural.Count(len(failed), "placement group", "placement groups"), failed[0])
}

// followIdle follows the logs of the copied groups that are not being updated.
func (m *Mirror) followIdle(ctx context.Context, cm *objstore.Map, refresh bool) {
	_ = m.Each(ctx, offsite.GroupsOf(cm), func(ctx context.Context, pg uint32) error {
		if g, s := &m.groups[pg], m.sink(cm, pg); s.Copied.Load() && g.mu.TryLock() {
			defer g.mu.Unlock()
			if err := s.FollowLog(ctx, s); refresh && errors.Is(err, offsite.ErrLogLost) {
				g.settled.Store(false)
			}
		}
		return nil // the group's next update reports a lasting failure
	})
}

// rootAgrees reports whether the root volume's changes that the copy lacks leave the
// accounts of some groups alone. It does not apply them.
func (m *Mirror) rootAgrees(ctx context.Context, cm *objstore.Map, pgs []uint32) bool {
	after, err := m.o.Followed(cm.Group(objstore.RootVolume))
	if err != nil {
		return false
	}
	c, err := m.Changes(ctx, cm, cm.Group(objstore.RootVolume), after)
	if err != nil || c.More {
		return false
	}
	accounts, err := m.changedAccounts(c.Delta)
	return err == nil && !slices.ContainsFunc(accounts, func(v objstore.VolumeID) bool { return slices.Contains(pgs, cm.Group(v)) })
}

// changedAccounts returns the volumes whose creation or removal a delta may advance.
func (m *Mirror) changedAccounts(d volume.Delta) (accounts []objstore.VolumeID, err error) {
	deletes := false
	for _, w := range d {
		if v, ok := volume.ParsePendingKey(w.Key); ok {
			accounts = append(accounts, v)
		} else if w.Value == nil && bytes.HasPrefix(w.Key, rootPrefix) {
			deletes = true
		}
	}
	if !deletes {
		return accounts, nil
	}
	// The delta may remove the name of a volume that is already pending.
	err = m.viewRoot(func(v volume.View) error {
		pending, err := volume.Pending(v)
		accounts = append(accounts, pending...)
		return err
	})
	return accounts, err
}

// rootPrefix begins the keys of the root volume.
var rootPrefix = binary.BigEndian.AppendUint32(nil, uint32(objstore.RootVolume))

func (m *Mirror) viewRoot(fn func(volume.View) error) error {
	return m.o.View(m.o.Map().Group(objstore.RootVolume), fn)
}
