package mon

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/db"
	"pillarbox/mon/internal/migration"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// The monitors store a cluster's site role. Package internal/offsite/site decides on its changes,
// because only that sees both clusters.

func setSite(m *Monitor, ctx context.Context, req monapi.SiteChange) (*objstore.Map, error) {
	was, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	last, err := raiseSession(ctx, m, req.Session)
	if err != nil {
		return nil, err
	}
	req.Site.Since, req.Site.FirstSession = was.Site.Since, was.Site.FirstSession
	if req.Site.Role != was.Site.Role || req.Site.Source != was.Site.Source {
		req.Site.Since = req.Epoch + 1
	}
	if req.Site.Receives() && (was.Site.Role == objstore.SiteAlone || req.Site.Source != was.Site.Source) {
		if err := refuseConnected(ctx, m); err != nil {
			return nil, err
		}
		req.Site.FirstSession = last + 1
	}
	next := was.Clone()
	if err := applySite(next, req, m.now()); err != nil || sameMap(was, next) {
		return was, err
	}
	update := func() (err error) {
		next, err = m.Update(ctx, func(cm *objstore.Map) error { return applySite(cm, req, m.now()) })
		return err
	}
	if req.Site.Role == was.Site.Role {
		err = update()
	} else {
		err = m.Access.Audited(ctx, monapi.CommandText("site", "role", cmp.Or(string(req.Site.Role), "none")), update)
	}
	return next, err
}

func applySite(cm *objstore.Map, req monapi.SiteChange, now time.Time) error {
	if cm.Epoch != req.Epoch {
		return fmt.Errorf("the cluster map has changed since epoch %d: %w", req.Epoch, objstore.Stale)
	}
	unplanned := req.Site.Role == objstore.SitePromoting && req.Site.Handover != objstore.HandoverReceived
	if req.Site.Since != cm.Site.Since && (unplanned || req.Site.Role == objstore.SiteRestoring) {
		cm.NoteLoss(now)
	}
	cm.Site = req.Site
	if cm.Site.Receives() {
		cm.Shortenings = nil // the primary decides
	}
	s := req.Settings
	if s == nil {
		return nil
	}
	if !cm.Site.Receives() {
		return fmt.Errorf("only a standby or a cluster that is being restored takes another's settings: %w", objstore.NotPermitted)
	}
	cm.Ratios = cmp.Or(cm.Ratios, req.Ratios)
	cm.Holds, cm.HashedHomes, cm.TrashHistory = s.Holds, s.HashedHomes, s.TrashHistory
	if s.Format > objstore.MigratedFormat {
		migration.Raise(cm, s.Format)
	}
	cm.Pools, cm.Rules, cm.Trash, cm.Tier, cm.Compression = s.Pools, s.Rules, s.Trash, append(objstore.TierRules{}, s.Tier...), s.Compression
	if err := cm.Validate(); err != nil {
		return err
	}
	if cm.Witness() != nil {
		addWitnessTierRule(cm)
	}
	return nil
}

func sameMap(a, b *objstore.Map) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}

// refuseConnected fails if a client is connected whose session could not write afterwards.
func refuseConnected(ctx context.Context, m *Monitor) error {
	clients, err := m.Access.ClientList(ctx, monapi.None{})
	for _, c := range clients {
		if c.Connected && (c.Kind == monapi.MountClient || c.Kind == monapi.GatewayClient || c.Kind == monapi.LibraryClient) {
			return fmt.Errorf("a %s on host %q uses the cluster; stop it for now, or wait up to %v if it has stopped: %w", c.Kind, c.Host, access.ContactLost, objstore.NotPermitted)
		}
	}
	return err
}

// raiseSession makes new session IDs exceed floor, and returns the last one that is used up.
func raiseSession(ctx context.Context, m *Monitor, floor uint64) (uint64, error) {
	for {
		last, rev, err := m.lastSession(ctx)
		if err != nil || last >= floor {
			return last, err
		}
		if floor >= maxSession {
			return 0, fmt.Errorf("session ID %d: %w", floor, objstore.Invalid)
		}
		if _, err := m.swap(ctx, db.KeySession, rev, strconv.AppendUint(nil, floor, 10)); err != nil {
			return 0, err
		}
	}
}

// siteSince returns the site, and fails with Stale if its role has changed.
func siteSince(ctx context.Context, m *Monitor, since uint64) (objstore.Site, error) {
	cm, err := m.Map(ctx)
	if err != nil {
		return objstore.Site{}, err
	}
	if cm.Site.Since != since || cm.Site.Role == objstore.SiteAlone {
		return cm.Site, fmt.Errorf("the cluster's role has changed: %w", objstore.Stale)
	}
	return cm.Site, nil
}

func setSiteUsers(m *Monitor, ctx context.Context, req monapi.SiteUserBatch) (none monapi.None, _ error) {
	site, err := siteSince(ctx, m, req.Since)
	if err != nil {
		return none, err
	}
	if !site.Receives() {
		return none, fmt.Errorf("a %s cluster receives no S3 users: %w", site.Role, objstore.NotPermitted)
	}
	users := make([]monapi.S3User, len(req.Put))
	for i, b := range req.Put {
		if err := json.Unmarshal(b, &users[i]); err != nil {
			return none, fmt.Errorf("S3 user: %w: %w", objstore.Invalid, err)
		}
	}
	if err := m.Users.Remove(ctx, req.Remove); err != nil {
		return none, err
	}
	return none, m.Users.KeepS3(ctx, users)
}

func getSite(m *Monitor, ctx context.Context, _ monapi.None) (s monapi.SiteState, err error) {
	if s.Map, _, err = m.current(ctx); err != nil {
		return s, err
	}
	if s.Backups, s.DefaultBackupAge, err = m.Offsite.BackupPolicy(ctx); err != nil {
		return s, err
	}
	if s.Session, _, err = m.lastSession(ctx); err != nil {
		return s, err
	}
	reports, err := m.reports(ctx)
	if err != nil {
		return s, err
	}
	s.Damaged = map[int][]objstore.ChunkID{}
	for id, r := range reports {
		if len(r.BadChunks) > 0 && r.Failure == "" {
			s.Damaged[id], s.Lost = r.BadChunks, max(s.Lost, r.LostChunks())
		}
	}
	s.Status, err = m.Offsite.ReadSite(ctx, s.Map.Site)
	s.Now = m.now()
	return s, err
}

func reportSite(m *Monitor, ctx context.Context, req monapi.SiteProgress) (none monapi.None, _ error) {
	site, err := siteSince(ctx, m, req.Since)
	if err != nil {
		return none, err
	}
	if _, err := raiseSession(ctx, m, req.Session); err != nil {
		return none, err
	}
	return none, m.Offsite.ReportSite(ctx, site, req)
}
