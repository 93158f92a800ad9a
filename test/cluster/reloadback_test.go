package cluster

import (
	"strings"
	"testing"

	"pillarbox/test/harness"
)

func TestUpgradeRefusesReloadToReusingRelease(t *testing.T) {
	b, old := newReusingBoxes(t)
	b.bin = harness.Binary(t)
	b.point, _ = b.mount("b", "key-file="+b.path("keys"))
	b.add("box", 9000)
	if _, err := b.try("reload", "--binary", old, b.point); err == nil || !strings.Contains(err.Error(), "can damage encrypted files") {
		t.Fatalf("reload to %s: %v", reusingRelease, err)
	}
	b.add("box", 9000)
	b.reloadTo(harness.ReleasedBinary(t, thirdRelease))
	b.add("box", 9000)
	b.wantIntact()
}
