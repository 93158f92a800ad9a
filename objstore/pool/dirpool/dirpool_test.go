package dirpool

import (
	"testing"

	"pillarbox/objstore/pool/pooltest"
)

func TestStore(t *testing.T) { pooltest.Run(t, New(t.TempDir()), New(t.TempDir())) }
