package mon

import (
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

func setCompression(mode objstore.CompressionMode) editFunc[monapi.None] {
	return func(cm *objstore.Map, _ monapi.None) error {
		cm.Compression.Mode = mode
		return nil
	}
}
