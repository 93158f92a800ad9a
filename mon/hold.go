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

// editHolds refuses on a standby. The replicator would undo the change, or take a locked
// hold for one that the primary has lost.
func editHolds[Req any](c moncmd.Command[Req], edit editFunc[Req]) handler {
	return editMap(c, func(cm *objstore.Map, req Req) error {
		if cm.Site.Role == objstore.SiteStandby {
			return fmt.Errorf("a standby takes its holds from the primary; change them there: %w", objstore.NotPermitted)
		}
		return edit(cm, req)
	})
}

func setHold(cm *objstore.Map, req moncmd.Hold) error {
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
}

func lockHold(cm *objstore.Map, req moncmd.RuleDir) error {
	i := holdIndex(cm, req.Dir)
	if i < 0 {
		return fmt.Errorf("directory %v has no hold: %w", req.Dir, objstore.NotFound)
	}
	cm.Holds[i].Locked = true
	return nil
}

func removeHold(cm *objstore.Map, req moncmd.RuleDir) error {
	if i := holdIndex(cm, req.Dir); i >= 0 {
		if cm.Holds[i].Locked {
			return lockedHold(cm.Holds[i])
		}
		cm.Holds = slices.Delete(cm.Holds, i, i+1)
	}
	return nil
}

func (m *Monitor) cmdHolds(ctx context.Context, _ moncmd.HoldPath) (objstore.Holds, error) {
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	return cm.Holds, nil
}
