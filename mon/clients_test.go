package mon

import (
	"fmt"
	"testing"
	"time"

	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/db"
)

func TestClientList(t *testing.T) {
	m := open(t, t.TempDir())
	client := func(host, version string) ClientInfo {
		return ClientInfo{Name: "client.mx", Program: Program{Kind: MountClient, Host: host, Place: "/mail", Version: version}}
	}
	fromOtherMonitor := func(c ClientInfo, age time.Duration, connected bool) {
		c.LastContact, c.Connected = time.Now().Add(-age), connected
		op, err := db.PutRecord(access.PrefixClient+c.Name+"/"+c.Host+"-other", c)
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
	fromOtherMonitor(client("d-monitor-died", "2"), access.ContactLost, true)
	fromOtherMonitor(client("e-retired", "2"), access.ClientRetention, false)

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

func TestOneNameHasLimitedRecords(t *testing.T) {
	m := open(t, t.TempDir())
	connect := func(name, host string) {
		m.TrackConnection(ClientInfo{Name: name, Program: Program{Kind: MountClient, Host: host}})()
	}
	connect("client.mx1", "other")
	connect("client.mx", "oldest")
	give[[]ClientInfo](t, m, "client ls") // saves both
	for i := range access.MaxNameRecords {
		connect("client.mx", fmt.Sprint("host", i))
	}
	list := give[[]ClientInfo](t, m, "client ls")
	if len(list) != access.MaxNameRecords+1 || list[access.MaxNameRecords].Host != "other" {
		t.Fatalf("client ls shows %d clients, want %d of client.mx and one of client.mx1", len(list), access.MaxNameRecords)
	}
	for _, c := range list {
		if c.Host == "oldest" {
			t.Error("the oldest record remains")
		}
	}
}
