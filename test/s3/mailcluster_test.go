package s3

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// mailCluster is a cluster without a mount, for a mail server with an S3 back end.
type mailCluster struct {
	tenant   // at the last gateway
	dir      string
	conf     string
	gateways []tenant
	daemons  []*harness.Process
}

// startMailCluster runs each OSD on a host of its own. Add gateways with addGateway.
func startMailCluster(t *testing.T, bin string, osds int) *mailCluster {
	dir := t.TempDir()
	c := &mailCluster{dir: dir, conf: dir + "/admin"}
	c.deployment = &deployment{t: t, bin: bin, where: []string{"--conf", c.conf}}
	c.run("init", "--data", dir+"/mon", "--addr", harness.FreePort(t), "--peer-addr", harness.FreePort(t))
	c.daemons = append(c.daemons, c.startMonitor(dir+"/mon"))
	for id := range osds {
		p := harness.Daemon(t, exec.Command(bin, "osd", "--data", c.osdDir(id), "--addr", harness.FreePort(t),
			"--host", fmt.Sprint("h", id), "--weight", "1", "--token", c.run("token", "create", "osd")))
		c.daemons = append(c.daemons, p)
	}
	harness.Eventually(t, "HEALTH_OK with all OSDs", func() bool {
		out, _ := exec.Command(bin, "status", "--conf", c.conf).Output() // a failure lacks the words
		return strings.Contains(string(out), "HEALTH_OK") && strings.Contains(string(out), fmt.Sprintf("%d up", osds))
	})
	return c
}

func (c *mailCluster) osdDir(id int) string { return filepath.Join(c.dir, fmt.Sprint("osd", id)) }

// run runs an admin command.
func (c *mailCluster) run(args ...string) string {
	c.t.Helper()
	cmd := exec.Command(c.bin, append(args, c.where...)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("pillarbox %v: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// join returns the credentials of a new client.
func (c *mailCluster) join(name string) string {
	conf := filepath.Join(c.dir, name)
	c.must(exec.Command(c.bin, "join", "--conf", conf, c.run("token", "create", "client", "client."+name)).Run())
	return conf
}

// addGateway starts a gateway of any release. With the first, it creates the user dovecot and its bucket "mail".
func (c *mailCluster) addGateway(bin string, flags ...string) tenant {
	d := &deployment{t: c.t, bin: bin, where: c.where}
	c.daemons = append(c.daemons, d.startGateway(c.join(fmt.Sprint("s3-", len(c.gateways))), flags...))
	c.addr = d.addr
	if len(c.gateways) == 0 {
		c.tenant = c.newTenant("dovecot")
		c.makeBucket("mail")
	}
	u := tenant{d, c.keys}
	c.gateways = append(c.gateways, u)
	return u
}

// startProxy puts the manual's HAProxy in front of the first two gateways, and returns its address.
func (c *mailCluster) startProxy() string {
	addr, file := harness.FreePort(c.t), filepath.Join(c.dir, "haproxy.cfg")
	example, err := os.ReadFile("../../docs/guides/haproxy.cfg")
	c.must(err)
	addresses := strings.NewReplacer("127.0.0.1:8080", addr, "127.0.0.1:7481", c.gateways[0].addr, "127.0.0.1:7482", c.gateways[1].addr)
	c.must(os.WriteFile(file, []byte(addresses.Replace(string(example))), 0o600))
	proxy := harness.Daemon(c.t, exec.Command("haproxy", "-db", "-f", file))
	proxy.Await("HAProxy responds", func() bool {
		res, err := http.Get("http://" + addr + "/healthz")
		return err == nil && res.Body.Close() == nil
	})
	c.daemons = append(c.daemons, proxy)
	return addr
}

// awaitSpread waits until each of four OSDs has bodies. Only three of them have the bucket's metadata.
func (c *mailCluster) awaitSpread() {
	harness.Eventually(c.t, "packs on a fourth OSD", func() bool {
		for osd := range 4 {
			if chunkBytes(c, osd) < 1<<20 {
				return false
			}
		}
		return true
	})
}
