package mon

import (
	"context"

	"pillarbox/internal/moncmd"
	"pillarbox/objstore"
)

// startCompression gives a new store's map its compression mode and the newest formats. A
// cluster starts without the base64 codec, because mail hosts with an older release may join it.
func startCompression(cm *objstore.Map, opt Options) {
	if !opt.Compress {
		return
	}
	cm.Compression.Mode = objstore.CompressionOn
	cm.Enable(objstore.FeatureHistory)
	if cm.Format = cm.NeededFormat(); !opt.Cluster {
		cm.Enable(objstore.FeatureBase64)
	}
}

func setCompression(mode objstore.CompressionMode) handlerFunc[moncmd.Switch, Changed] {
	return func(m *Monitor, ctx context.Context, req moncmd.Switch) (Changed, error) {
		return m.change(ctx, req.Force, func(cm *objstore.Map) error {
			cm.Compression.Mode = mode
			return nil
		})
	}
}

func (m *Monitor) enableBase64(ctx context.Context, req moncmd.Switch) (Changed, error) {
	return m.change(ctx, req.Force, func(cm *objstore.Map) error {
		cm.Enable(objstore.FeatureBase64)
		return nil
	})
}
