package hosts

import (
	"fmt"
	"testing"

	"pillarbox/internal/core/moncmd"
	"pillarbox/mon/internal/access"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

func used(name, hostname string) access.Credential {
	return access.Credential{Name: name, Host: hostname, State: access.CredentialValid}
}

func TestList(t *testing.T) {
	cm := &objstore.Map{
		OSDs:    []objstore.OSDInfo{{Host: "s1", Addr: "192.0.2.1:7110"}},
		Mons:    []objstore.MonInfo{{Name: "mon.a", Addr: "192.0.2.1:7100"}},
		Revoked: objstore.Revocations{"client.reused": {Epoch: 5}},
	}
	const server = " 192.0.2.1 [7100 7101 7110] [mon.a osd.0] "
	for name, c := range map[string]struct {
		Sources
		want string
	}{
		"release 0.4": {Sources{
			Credentials: []access.Credential{used("admin.s1", ""), used("client.s1-bak", ""), used("client.unknown", "")},
			Clients:     []access.ClientInfo{{Name: "client.mx", Addr: "192.0.2.7", Program: access.Program{Kind: access.MountClient, Host: "mx", Place: "/mail"}}},
		}, "[{{mx [client.mx] [{mount /mail client.mx}]} 192.0.2.7 [] [] []} {{s1 [admin.s1 client.s1-bak] [{backup  client.s1-bak}]}" + server + "[]}]"},
		"renamed machine": {Sources{
			Credentials: []access.Credential{{Name: "osd.0", Role: pki.OSD, Host: "new", State: access.CredentialValid}, used("client.backup", "new")},
		}, "[{{s1 [client.backup] []}" + server + "[]}]"},
		"one name on two hosts": {Sources{
			Credentials: []access.Credential{used("client.backup", "s1"), used("client.backup", "mx")},
		}, "[{{mx [client.backup] []}  [] [] [client.backup]} {{s1 [client.backup] []}" + server + "[client.backup]}]"},
		"revoked name on another host": {Sources{
			Records:     []Record{{HostReport: moncmd.HostReport{Name: "gone", Credentials: []string{"client.reused"}}, Epoch: 4}},
			Credentials: []access.Credential{used("client.reused", "s1")},
		}, "[{{s1 [client.reused] []}" + server + "[]}]"},
		"host named like a gateway": {Sources{
			Records:     []Record{{HostReport: moncmd.HostReport{Name: "s1-s3", Credentials: []string{"client.s1-s3"}}}},
			Credentials: []access.Credential{used("client.s1-s3", "")},
		}, "[{{s1 [] []}" + server + "[]} {{s1-s3 [client.s1-s3] []}  [] [] []}]"},
	} {
		c.Map, c.PeerAddrs = cm, map[string]string{"mon.a": "192.0.2.1:7101"}
		if got := fmt.Sprint(c.List()); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, c.want)
		}
	}
}

func TestJobOnOneOfTwoHostsWithOneHostName(t *testing.T) {
	admin := used("admin", "debian")
	admin.Addr = "192.0.2.1" // a later command
	list := Sources{
		Map:         &objstore.Map{OSDs: []objstore.OSDInfo{{Host: "s1", Addr: "192.0.2.1:7110"}, {ID: 1, Host: "s2", Addr: "192.0.2.2:7110"}}},
		Credentials: []access.Credential{used("osd.0", "debian"), used("osd.1", "debian"), admin},
		Runs:        []Run{{Job: moncmd.Job{Kind: moncmd.BackupJob, Credential: "admin"}, Hostname: "debian", Addr: "192.0.2.2"}},
	}.List()
	if len(list) != 2 || len(list[0].Jobs) != 0 || len(list[1].Jobs) != 1 {
		t.Errorf("got %+v, want the job on s2", list)
	}
}
