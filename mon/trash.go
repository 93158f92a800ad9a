package mon

import (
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

func setTrashRule(cm *objstore.Map, req moncmd.TrashRule) error {
	rule := objstore.TrashRule{Dir: req.Dir, Path: req.Path, Seconds: req.Seconds}
	// Turning off a trash that was never on must not raise the format.
	if req.Seconds > 0 || len(cm.Trash) > 0 || rule.Path != "/" {
		cm.Trash.Set(rule)
	}
	return nil
}

func unsetTrashRule(cm *objstore.Map, req moncmd.RuleDir) error {
	cm.Trash = slices.DeleteFunc(cm.Trash, func(r objstore.TrashRule) bool { return r.Dir == req.Dir })
	return nil
}
