package mon

import (
	"testing"
	"time"
)

func TestClientList(t *testing.T) {
	m := open(t, t.TempDir())
	client := func(host, version string) ClientInfo {
		return ClientInfo{Name: "client.mx", Program: Program{Kind: MountClient, Host: host, Place: "/mail", Version: version}}
	}
	fromOtherMonitor := func(c ClientInfo, age time.Duration, connected bool) {
		c.LastContact, c.Connected = time.Now().Add(-age), connected
		op, err := putRecord(prefixClient+c.id()+"/other", c)
		if err == nil {
			err = m.write(t.Context(), op)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	oldWorker := m.TrackConnection(client("a-reloaded", "1"))
	defer m.TrackConnection(client("a-reloaded", "2"))()
	oldWorker()
	defer m.TrackConnection(client("b-moved", "2"))()
	fromOtherMonitor(client("b-moved", "1"), -time.Minute, false)
	m.TrackConnection(client("c-stopped", "2"))()
	fromOtherMonitor(client("d-monitor-died", "2"), contactLost, true)
	fromOtherMonitor(client("e-retired", "2"), clientRetention, false)

	list, want := give[[]ClientInfo](t, m, "client ls"), []bool{true, true, false, false}
	if len(list) != len(want) {
		t.Fatalf("client ls shows %+v, want %d clients", list, len(want))
	}
	for i, c := range list {
		if c.Connected != want[i] || c.Version != "2" || c.LastContact.IsZero() {
			t.Errorf("client ls shows %+v, want version 2 and connected: %v", c, want[i])
		}
	}
}
