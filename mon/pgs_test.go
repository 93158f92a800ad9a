package mon

import (
	"errors"
	"strings"
	"testing"

	"pillarbox/objstore"
)

func TestSingleNodeRefusesMoreGroups(t *testing.T) {
	m := open(t, t.TempDir())
	_, err := m.Command(t.Context(), strings.Fields("pool set meta pgs 128"), map[string]string{force: "true"})
	if !errors.Is(err, objstore.NotPermitted) || !strings.Contains(err.Error(), "single-node") {
		t.Errorf("got %v", err)
	}
}
