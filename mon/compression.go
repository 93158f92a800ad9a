package mon

import (
	"pillarbox/objstore"
)

// startCompression gives a new store's map its compression mode.
func startCompression(cm *objstore.Map, on bool) {
	if on {
		cm.Compression.Mode = objstore.CompressionOn
		cm.Format = cm.NeededFormat()
	}
}

func setCompression(mode objstore.CompressionMode) func(*objstore.Map) error {
	return func(cm *objstore.Map) error {
		cm.Compression.Mode = mode
		return nil
	}
}
