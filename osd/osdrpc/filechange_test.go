package osdrpc

import (
	"testing"

	"pillarbox/objstore"
)

func TestPathNeedsAName(t *testing.T) {
	var d decoder
	if d.filePath(filePathToWire(objstore.FilePath{Top: 1})); d.err == nil {
		t.Error("a path without a name was accepted")
	}
}
