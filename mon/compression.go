package mon

import (
	"context"

	"pillarbox/internal/mon/moncmd"
	"pillarbox/objstore"
)

// startCompression gives a new store's map its compression mode.
func startCompression(cm *objstore.Map, on bool) {
	if on {
		cm.Compression.Mode = objstore.CompressionOn
		cm.Format = cm.NeededFormat()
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
