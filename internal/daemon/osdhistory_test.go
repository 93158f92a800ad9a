package daemon

import (
	"testing"

	"pillarbox/mon/member"
)

func TestHistoryEndsWhenDataMayBeLost(t *testing.T) {
	for name, c := range map[string]struct {
		history, running, boot string
		restored, kept         bool
	}{
		"restart":        {history: "h", boot: "1", kept: true},
		"clean reboot":   {history: "h", boot: "2", kept: true},
		"killed process": {history: "h", running: "x", boot: "1", kept: true},
		"crashed host":   {history: "h", running: "x", boot: "2"},
		"unknown boot":   {history: "h", running: "x"},
		"restored":       {history: "h", boot: "1", restored: true},
		"upgraded":       {boot: "1"},
	} {
		conf := &member.Conf{History: c.history, Running: c.running, BootID: "1"}
		continueHistory(conf, c.restored, c.boot)
		if conf.History == "" || (conf.History == c.history) != c.kept || conf.BootID != c.boot {
			t.Errorf("%s: history %q and boot ID %q", name, conf.History, conf.BootID)
		}
	}
}
