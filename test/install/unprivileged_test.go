package install

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

const clusterSettings = `
[mount]
mountpoint = "/mail"
conf = "/var/lib/pillarbox/client"
key-file = "/etc/pillarbox/mail.keys"

[mon]
data = "/var/lib/pillarbox/mon"

[s3]
conf = "/var/lib/pillarbox/s3"
addr = %q
key-file = "/etc/pillarbox/mail.keys"

[ship]
conf = "/var/lib/pillarbox/ship-conf"
data = "/var/lib/pillarbox/ship"
key-file = "/etc/pillarbox/mail.keys"
pool = ["cloud=/etc/pillarbox/cloud.json"]

[osd]
weight = 1
token-file = "/etc/pillarbox/osd.token"
`

// ownDir creates a directory for the service user.
const ownDir = "install -d -o pillarbox -g pillarbox -m 0700 "

// A cluster runs from the package with only the mount as root, also after root has worked in the daemons' directories.
func TestUnprivilegedCluster(t *testing.T) {
	harness.Long(t)
	deb, gatewayAddr := buildPackage(t, "deb", "1.0"), harness.FreePort(t)
	h := newHost(t, filepath.Dir(deb))
	// Commands of an earlier installation created these directories for root alone.
	h.run("mkdir -m 0700 /etc/pillarbox /var/lib/pillarbox; dpkg -i %s", deb)
	h.run("cat >/etc/pillarbox/pillarbox.toml <<'END'\n"+clusterSettings+"END", gatewayAddr)

	h.run(ownDir+"/var/lib/pillarbox/mon; pillarbox init --data /var/lib/pillarbox/mon --addr %s --peer-addr %s", harness.FreePort(t), harness.FreePort(t))
	daemons := []*harness.Process{h.start("pillarbox-mon")}
	for i := range 3 {
		daemons = append(daemons, h.addOSD(fmt.Sprint("disk", i)))
	}
	h.run("rm /etc/pillarbox/osd.token")
	check(t, daemons[1].Stop())
	daemons[1] = h.startNotifying("pillarbox osd --data /srv/disk0") // as root
	h.checkUnprivileged(daemons[1])
	check(t, daemons[1].Stop())
	daemons[1] = h.start("pillarbox-osd@disk0")
	harness.Eventually(t, "HEALTH_OK", func() bool { return h.command("pillarbox health | grep HEALTH_OK").Run() == nil })

	h.run("pillarbox key create --key-file /etc/pillarbox/mail.keys; mkdir /mail; " + ownDir + "/var/lib/pillarbox/{s3,ship-conf}")
	for _, name := range []string{"client", "s3", "ship-conf"} {
		h.run("pillarbox token create client client.%s | pillarbox join --conf /var/lib/pillarbox/%[1]s", name)
	}
	contains(t, h.fails(asService+"pillarbox s3 --settings /etc/pillarbox/pillarbox.toml"), "mail.keys: permission denied", "runs as user pillarbox")
	h.run("chown pillarbox: /etc/pillarbox/mail.keys")
	daemons = append(daemons, h.startGateway(gatewayAddr), h.startShipper())
	mount := h.start("pillarbox-mount")
	h.deliver()

	for _, p := range daemons {
		h.checkUnprivileged(p)
	}
	if foreign := h.run("find /var/lib/pillarbox/{mon,s3,ship,ship-conf} /srv/disk? ! -user pillarbox"); foreign != "" {
		t.Errorf("the service user does not own:\n%s", foreign)
	}
	contains(t, h.fails(asService+"pillarbox status"), "permission denied") // the admin's credentials
	h.checkJoinKeepsToken()
	check(t, mount.Stop())
}

const asService = "setpriv --reuid pillarbox --regid pillarbox --init-groups "

func (h *host) addOSD(name string) *harness.Process {
	h.run(`printf '[osd.%s]\ndata = "/srv/%[1]s"\nhost = "%[1]s"\naddr = "%s"\n' >>/etc/pillarbox/pillarbox.toml
		pillarbox token create osd | install -o pillarbox -m 0600 /dev/stdin /etc/pillarbox/osd.token
		`+ownDir+"/srv/%[1]s", name, harness.FreePort(h.t))
	return h.start("pillarbox-osd@" + name)
}

// startGateway also creates a bucket.
func (h *host) startGateway(addr string) *harness.Process {
	p := h.start("pillarbox-s3")
	var key struct {
		Access string `json:"access_key"`
		Secret string `json:"secret_key"`
	}
	check(h.t, json.Unmarshal([]byte(h.run("pillarbox s3 user create alice --format json")), &key))
	provider.S3(h.t, addr, key.Access, key.Secret)
	return p
}

func (h *host) startShipper() *harness.Process {
	pool, _ := provider.Pillarbox(h.t)
	pool["type"] = "s3"
	text, err := json.Marshal(pool)
	check(h.t, err)
	h.run(`echo '%s' | install -o pillarbox -m 0600 /dev/stdin /etc/pillarbox/cloud.json
		pillarbox pool create cloud --type s3 --config /etc/pillarbox/cloud.json
		pillarbox set shipped`, text)
	p := h.start("pillarbox-ship")
	p.Await("shipping begins", func() bool { return strings.Contains(p.Log(), "msg=shipping") })
	return p
}

func (h *host) checkUnprivileged(p *harness.Process) {
	h.t.Helper()
	got := h.run(`cat /proc/%d/task/*/status | grep -E '^(Uid|Gid|CapEff):' | sort -u`, p.Pid())
	uid, gid := strings.TrimSpace(h.run("id -u pillarbox")), strings.TrimSpace(h.run("id -g pillarbox"))
	if want := "CapEff:\t0000000000000000\nGid:" + strings.Repeat("\t"+gid, 4) + "\nUid:" + strings.Repeat("\t"+uid, 4) + "\n"; got != want {
		h.t.Errorf("%v runs with\n%swant\n%s", p.Cmd.Args, got, want)
	}
}

// checkJoinKeepsToken checks that a join into an unwritable directory does not use up its token.
func (h *host) checkJoinKeepsToken() {
	h.run("pillarbox token create client client.late >/tmp/token")
	contains(h.t, h.fails(asService+"pillarbox join --conf /srv/late </tmp/token"), "permission denied")
	h.run("pillarbox join --conf /srv/late </tmp/token")
}
