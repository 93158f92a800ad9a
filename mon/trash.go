package mon

import (
	"context"
	"slices"
	"time"

	"pillarbox/internal/moncmd"
	"pillarbox/objstore"
)

// startTrash gives a new store's map its trash rule.
func startTrash(cm *objstore.Map, retention time.Duration) {
	if retention > 0 {
		cm.Trash.Set(objstore.TrashRule{Dir: objstore.VolumeRoot(objstore.RootVolume), Path: "/", Seconds: int64(retention / time.Second)})
		cm.Format = cm.NeededFormat()
	}
}

func (m *Monitor) cmdTrashSet(ctx context.Context, req moncmd.TrashRule) (Changed, error) {
	return m.change(ctx, req.Force, func(cm *objstore.Map) error {
		rule := objstore.TrashRule{Dir: req.Dir, Path: req.Path, Seconds: req.Seconds}
		// Turning off a trash that was never on must not raise the format.
		if req.Seconds > 0 || len(cm.Trash) > 0 || rule.Path != "/" {
			cm.Trash.Set(rule)
		}
		return nil
	})
}

func (m *Monitor) cmdTrashUnset(ctx context.Context, req moncmd.RuleDir) (Changed, error) {
	return m.change(ctx, req.Force, func(cm *objstore.Map) error {
		cm.Trash = slices.DeleteFunc(cm.Trash, func(r objstore.TrashRule) bool { return r.Dir == req.Dir })
		return nil
	})
}
