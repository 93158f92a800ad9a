package mon

import (
	"fmt"

	"pillarbox/internal/moncmd"
	"pillarbox/objstore"
)

func setBackgroundRatio(cm *objstore.Map, req moncmd.Ratio) error {
	if cm.BackgroundRatio = req.Ratio; cm.BackgroundShare() != req.Ratio {
		return fmt.Errorf("the background ratio must be from %v to 1, not %v: %w", objstore.MinBackgroundRatio, req.Ratio, objstore.Invalid)
	}
	return nil
}
