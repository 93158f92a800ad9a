package mon

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/moncmd"
	"pillarbox/objstore"
)

func lockedHold(h objstore.Hold) error {
	return fmt.Errorf("the hold on %q is locked and can only be extended: %w", h.Path, objstore.NotPermitted)
}

func holdIndex(cm *objstore.Map, dir objstore.Ino) int {
	return slices.IndexFunc(cm.Holds, func(h objstore.Hold) bool { return h.Dir == dir })
}

// changeHolds refuses on a standby. The replicator would undo the change, or take a locked
// hold for one that the primary has lost.
func changeHolds(ctx context.Context, m *Monitor, forced bool, fn func(*objstore.Map) error) (Changed, error) {
	return m.change(ctx, forced, func(cm *objstore.Map) error {
		if cm.Site.Role == objstore.SiteStandby {
			return fmt.Errorf("a standby takes its holds from the primary; change them there: %w", objstore.NotPermitted)
		}
		return fn(cm)
	})
}

func (m *Monitor) cmdHoldSet(ctx context.Context, req moncmd.Hold) (Changed, error) {
	return changeHolds(ctx, m, req.Force, func(cm *objstore.Map) error {
		old := objstore.Hold{Dir: req.Dir, Since: time.Now().Unix()}
		if i := holdIndex(cm, req.Dir); i >= 0 {
			old = cm.Holds[i]
		}
		h := old
		h.Path, h.Above, h.Seconds, h.Until = req.Path, req.Above, cmp.Or(req.Seconds, old.Seconds), cmp.Or(req.Until, old.Until)
		if old.Locked && !h.Includes(old) {
			return lockedHold(old)
		}
		cm.Holds.Set(h)
		return nil
	})
}

func (m *Monitor) cmdHoldLock(ctx context.Context, req moncmd.RuleDir) (Changed, error) {
	return changeHolds(ctx, m, req.Force, func(cm *objstore.Map) error {
		i := holdIndex(cm, req.Dir)
		if i < 0 {
			return fmt.Errorf("directory %v has no hold: %w", req.Dir, objstore.NotFound)
		}
		cm.Holds[i].Locked = true
		return nil
	})
}

func (m *Monitor) cmdHoldRemove(ctx context.Context, req moncmd.RuleDir) (Changed, error) {
	return changeHolds(ctx, m, req.Force, func(cm *objstore.Map) error {
		if i := holdIndex(cm, req.Dir); i >= 0 {
			if cm.Holds[i].Locked {
				return lockedHold(cm.Holds[i])
			}
			cm.Holds = slices.Delete(cm.Holds, i, i+1)
		}
		return nil
	})
}

func (m *Monitor) cmdHolds(ctx context.Context, _ moncmd.HoldPath) (objstore.Holds, error) {
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	return cm.Holds, nil
}
