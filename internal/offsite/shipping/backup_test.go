package shipping

import (
	"errors"
	"strings"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

func TestExplainFork(t *testing.T) {
	err := explainFork(ship.ErrForked, &objstore.Map{LostGroups: []objstore.LostGroup{{PG: 4}}}, false)
	beforeRescue, _, _ := strings.Cut(err.Error(), "'pillarbox rescue'")
	if !errors.Is(err, ship.ErrForked) || !strings.Contains(beforeRescue, "restore --account") {
		t.Errorf("with a lost group: %v", err)
	}
	if err := explainFork(ship.ErrRolledBack, &objstore.Map{}, true); !strings.Contains(err.Error(), "--accept-loss does not apply") {
		t.Errorf("after a rollback of the store: %v", err)
	}
}
