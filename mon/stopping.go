package mon

import (
	"context"
	"errors"

	"pillarbox/mon/internal/failure"
	"pillarbox/objstore"
)

// markDown marks a stopping OSD down, unless it has started again since.
func (b *Beats) markDown(ctx context.Context, run string) error {
	unchanged := errors.New("the map needs no change")
	_, err := b.m.updateTogether(ctx, func(cm *objstore.Map) error {
		o := cm.OSD(b.osd)
		if o == nil || !o.Up || o.Run != run || cm.HasFlag(objstore.FlagNoDown) {
			return unchanged
		}
		failure.MarkDown(o, b.m.now())
		return nil
	})
	if errors.Is(err, unchanged) {
		return nil
	}
	if err == nil {
		b.m.log.Info("marked a stopping OSD down", "osd", b.osd)
	}
	return err
}
