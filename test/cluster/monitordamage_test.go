package cluster

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// rotSessions damages every record of the session counter in a monitor's database.
func rotSessions(t *testing.T, db string) {
	t.Helper()
	data, err := os.ReadFile(db)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(db, os.O_WRONLY, 0)
	for at := 0; err == nil && at < len(data); at++ {
		if bytes.HasPrefix(data[at:], []byte("pillarbox/session")) {
			_, err = f.WriteAt([]byte("q"), int64(at))
		}
	}
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// A monitor with a damaged database exits by itself, and stays down.
func TestDamagedMonitorExits(t *testing.T) {
	for name, others := range map[string][]string{"only": nil, "one of three": {"mon.b", "mon.c"}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 0)
			for _, other := range others {
				c.addMon(other)
			}
			bad, db := c.all[0], c.path("mon.a")+"/mon/member/snap/db"
			harness.Eventually(t, "the monitor exits", func() bool {
				rotSessions(t, db) // again, in case a write has moved the page
				return bad.Exited()
			})
			if log := bad.Log(); !strings.Contains(log, db+" is damaged") || strings.Contains(log, "goroutine ") {
				t.Errorf("the monitor's log:\n%s", log)
			}
			if _, err := c.try("mon", "--data", c.path("mon.a")); err == nil || !strings.Contains(err.Error(), db+" is damaged") {
				t.Errorf("a restart: %v, want it refused", err)
			}
			if len(others) == 0 {
				return
			}
			harness.Eventually(t, "health names the monitor", func() bool {
				out, _ := c.try("health", "detail", "--conf", c.path("mon.b")) // it exits with the severity
				return strings.Contains(out, "MON_DOWN") && strings.Contains(out, "mon.a at")
			})
			harness.Eventually(t, "the others remove it", func() bool {
				_, err := c.try("mon", "rm", "mon.a", "--conf", c.path("mon.b"))
				return err == nil
			})
		})
	}
}
