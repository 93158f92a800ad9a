package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/trash"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/monitoring/health"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// Hold is a legal hold or a minimum retention.
type Hold struct {
	RulePlace
	Seconds int64     `json:"keep_seconds"`
	Until   time.Time `json:"until,omitzero"`
	Locked  bool      `json:"locked"`

	NotCovered []string `json:"not_covered,omitempty"` // the homes below it that are not accounts
}

// Holds returns the holds above, at and below the selected path. The audit log records the call.
func (s *Store) Holds(ctx context.Context) ([]Hold, error) {
	at, err := s.place()
	if err != nil {
		return nil, err
	}
	holds, err := monapi.HoldList.Call(ctx, s.Command, monapi.HoldPath{Path: at.inStore()})
	if err != nil {
		return nil, err
	}
	return at.locateHolds(ctx, holds)
}

// HoldsInMap is Holds without the audit entry, for a command that has its own.
func (s *Store) HoldsInMap(ctx context.Context) ([]Hold, error) {
	at, err := s.place()
	if err != nil {
		return nil, err
	}
	cm, err := s.Map(ctx)
	if err != nil {
		return nil, err
	}
	return at.locateHolds(ctx, cm.Holds)
}

func (at place) locateHolds(ctx context.Context, holds objstore.Holds) (_ []Hold, err error) {
	list := []Hold{}
	if len(holds) == 0 {
		return list, nil
	}
	strays, err := at.strayHomes(ctx)
	if err != nil || slices.ContainsFunc(strays, func(home string) bool { return mountpoint.Within(at.path, home) }) {
		return list, err
	}
	for _, h := range holds {
		shown := Hold{Seconds: h.Seconds, Locked: h.Locked}
		if shown.RulePlace, err = at.locate(ctx, RulePlace{Dir: h.Dir, Path: h.Path}); err != nil {
			return nil, err
		}
		if h.Until != 0 {
			shown.Until = time.Unix(h.Until, 0)
		}
		if mountpoint.Within(shown.Path, at.path) || mountpoint.Within(at.path, shown.Path) {
			shown.NotCovered = below(shown.Path, strays)
			list = append(list, shown)
		}
	}
	return list, nil
}

// strayHomes returns the homes that no hold covers. Only a mount can find them.
func (at place) strayHomes(ctx context.Context) ([]string, error) {
	if at.point == "" {
		return nil, nil
	}
	return adminapi.StrayHomesAt(ctx, at.point)
}

func below(dir string, paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !mountpoint.Within(path, dir) })
}

// HoldOptions configure SetHold.
type HoldOptions struct {
	RuleOptions
	Partial  bool // set the hold although it cannot protect all mail
	Dovecot  *doveadm.Server
	Progress func()
	Warn     func(string) error
}

// SetHold holds the selected path. It returns when every leader enforces the hold.
func (s *Store) SetHold(ctx context.Context, h Hold, opt HoldOptions) error {
	cm, err := s.Map(ctx)
	if err != nil {
		return err
	}
	at, err := s.place()
	if err != nil {
		return err
	}
	if err := at.checkRuleTarget(cm.AccountLayout()); err != nil {
		return err
	}
	m, err := OpenTrash(at.path)
	if err != nil {
		return err
	}
	defer m.Close()
	if !opt.Partial {
		gaps, err := m.FindGaps(ctx, opt.Dovecot, opt.Progress)
		if err == nil {
			err = at.checkCovered(ctx, gaps)
		}
		if err != nil {
			return errors.Join(warnOfGaps(gaps, opt.Warn), fmt.Errorf("nothing was changed: %w; to hold the other mail, add --partial", err))
		}
	}
	if err := s.prepareRule(ctx, at, cm.AccountLayout()); err != nil {
		return err
	}
	req := monapi.Hold{Dir: at.dirs[0], Path: at.inStore(), Above: at.dirs[1:], Seconds: h.Seconds, Until: max(0, h.Until.Unix()), Defer: !opt.Confirmed}
	// Leaders retain the trash of every directory in Above.
	removed, err := m.Predecessors(ctx, at.needsNestedRules(cm.AccountLayout()))
	if err != nil {
		return err
	}
	if req.Above = slices.Concat(req.Above, removed); len(req.Above) == 0 {
		req.Above = at.dirs // monitors refuse an empty list, and the root is its own parent
	}
	done, err := monapi.HoldSet.Call(ctx, s.Command, req)
	if err != nil {
		return err
	}
	gaps, err := s.markHeld(ctx, m, done.Epoch, opt)
	if err := warnOfGaps(gaps, opt.Warn); err != nil {
		return err
	}
	if err != nil {
		return fmt.Errorf("the hold is set, but does not protect all mail yet; repeat the command: %w", err)
	}
	switch err := at.checkCovered(ctx, gaps); {
	case err != nil && h.Locked:
		return fmt.Errorf("the hold is set, but %w; --lock was not applied", err)
	case err != nil:
		return fmt.Errorf("the hold is set, but %w", err)
	case !h.Locked:
		return nil
	}
	_, err = monapi.HoldLock.Call(ctx, s.Command, monapi.RuleDir{Dir: req.Dir, Path: at.inStore()})
	return err
}

// markHeld protects the existing messages, once the OSDs know the hold.
func (s *Store) markHeld(ctx context.Context, m *trash.Mount, epoch uint64, opt HoldOptions) (trash.Gaps, error) {
	if err := s.awaitOSDEpoch(ctx, epoch); err != nil {
		return trash.Gaps{}, err
	}
	gaps, err := m.MarkHeld(ctx, opt.Progress)
	if err != nil || !opt.Partial { // SetHold has asked Dovecot
		return gaps, err
	}
	return m.FindGaps(ctx, opt.Dovecot, opt.Progress)
}

// checkCovered fails if the path has mail that a hold does not protect.
func (at place) checkCovered(ctx context.Context, gaps trash.Gaps) error {
	strays, err := at.strayHomes(ctx)
	if err != nil {
		return fmt.Errorf("the search for homes that are not accounts has failed: %w", err)
	}
	strays = below(at.path, strays)
	if len(strays) > 0 {
		return fmt.Errorf("the home %q is not an account; copy it into one (docs/guides/planning.md#the-addresses-tmp-new-and-cur), and repeat the command", strays[0])
	}
	if files := gaps.Uncovered; len(files) > 0 {
		return fmt.Errorf("a hold cannot protect mbox, mdbox, Cyrus, separate attachments or mail outside accounts, such as %q (files: %d)", files[0], len(files))
	}
	return nil
}

// warnOfGaps names one unprotected file of each directory.
func warnOfGaps(gaps trash.Gaps, warn func(string) error) error {
	byDir := map[string][]string{}
	for _, path := range slices.Concat(gaps.Uncovered, gaps.Suspected) {
		byDir[filepath.Dir(path)] = append(byDir[filepath.Dir(path)], path)
	}
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		if err := warn(fmt.Sprintf("the hold does not protect any mail in %q (such files in its directory: %d)", byDir[dir][0], len(byDir[dir]))); err != nil {
			return err
		}
	}
	return nil
}

// awaitOSDEpoch waits until every OSD that is up has the map of an epoch.
func (s *Store) awaitOSDEpoch(ctx context.Context, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		st, err := s.Status(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(st.OSDs, func(o monapi.OSDStatus) bool { return o.Up && (o.Report == nil || o.Report.Epoch < epoch) })
		if i < 0 {
			return nil
		}
		if wait.Sleep(ctx, 200*time.Millisecond) != nil {
			return fmt.Errorf("osd.%d has not confirmed the change: %w", st.OSDs[i].ID, ctx.Err())
		}
	}
}

// RemoveHold removes the hold of the selected path.
func (s *Store) RemoveHold(ctx context.Context) error {
	at, err := s.place()
	if err != nil {
		return err
	}
	holds, err := s.HoldsInMap(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(holds, func(h Hold) bool { return h.Dir == at.dirs[0] })
	if i < 0 {
		i = slices.IndexFunc(holds, func(h Hold) bool { return h.Path == at.path })
	}
	if i < 0 {
		return fmt.Errorf("%s has no hold of its own: %w", at.path, objstore.NotFound)
	}
	done, err := monapi.HoldRemove.Call(ctx, s.Command, monapi.RuleDir{Dir: holds[i].Dir, Path: at.inStore()})
	if err != nil {
		return err
	}
	return s.awaitOSDEpoch(ctx, done.Epoch)
}

// ExportHold copies the live and deleted mail of the selected path into a new directory.
func (s *Store) ExportHold(ctx context.Context, dir string, dovecot *doveadm.Server, progress func()) (trash.Exported, error) {
	at, err := s.place()
	if err == nil {
		_, err = monapi.HoldExport.Call(ctx, s.Command, monapi.HoldPath{Path: at.inStore()})
	}
	if err != nil {
		return trash.Exported{}, err
	}
	m, err := OpenTrash(at.path)
	if err != nil {
		return trash.Exported{}, err
	}
	defer m.Close()
	return m.Export(ctx, dir, dovecot, progress)
}

// ReleaseLost releases the files that health lists as lost from all holds, and returns their inodes.
func (s *Store) ReleaseLost(ctx context.Context) ([]objstore.Ino, error) {
	st, err := s.Health(ctx)
	if err != nil {
		return nil, err
	}
	lost := health.DamagedInodes(st)
	if len(lost) == 0 {
		return nil, errors.New("no OSD reports a lost file; run 'pillarbox scrub' first")
	}
	_, err = monapi.HoldReleaseLost.Call(ctx, s.Command, monapi.Files{Inodes: lost})
	return lost, err
}
