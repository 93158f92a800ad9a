package monitoring

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// prometheus scrapes one job named "pillarbox", and evaluates the alert rules.
type prometheus struct {
	t    *testing.T
	addr string
}

func startPrometheus(t *testing.T, web webConfig, targets ...string) prometheus {
	t.Helper()
	rules, err := filepath.Abs(alertRules)
	check(t, err)
	dir, p := t.TempDir(), prometheus{t, harness.FreePort(t)}
	config := fmt.Sprintf(`global: {scrape_interval: 2s, evaluation_interval: 2s}
rule_files: [%q]
scrape_configs:
  - job_name: pillarbox
    scheme: https
    tls_config: {ca_file: %q}
    basic_auth: {username: %s, password: %s}
    static_configs: [{targets: ['%s']}]
`, rules, web.cert, user, password, strings.Join(targets, "', '"))
	check(t, os.WriteFile(dir+"/prometheus.yml", []byte(config), 0o600))
	server := harness.Daemon(t, exec.Command("prometheus", "--config.file", dir+"/prometheus.yml", "--storage.tsdb.path", dir+"/data", "--web.listen-address", p.addr)) //nolint:noctx // Daemon stops it
	server.Await("Prometheus is ready", func() bool { return web.get(t, "http://"+p.addr+"/-/ready", "") == http.StatusOK })
	p.await(fmt.Sprint("sum(up) == ", len(targets)))
	return p
}

// series returns how many series a query selects. An invalid query fails the test.
func (p prometheus) series(query string) int {
	t := p.t
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.addr+"/api/v1/query?query="+url.QueryEscape(query), nil)
	check(t, err)
	res, err := http.DefaultClient.Do(req)
	check(t, err)
	defer func() { check(t, res.Body.Close()) }()
	var reply struct {
		Error string
		Data  struct{ Result []json.RawMessage }
	}
	check(t, json.NewDecoder(res.Body).Decode(&reply))
	if reply.Error != "" {
		t.Fatalf("%s: %s", query, reply.Error)
	}
	return len(reply.Data.Result)
}

func (p prometheus) await(query string) {
	p.t.Helper()
	harness.Eventually(p.t, "a result for "+query, func() bool { return p.series(query) > 0 })
}

// checkDashboard waits for data in every panel, except in the row named skip. It returns
// the query of the health panel.
func (p prometheus) checkDashboard(skip string) (health string) {
	var board struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr string }
		}
	}
	check(p.t, json.Unmarshal([]byte(read(p.t, dashboard)), &board))
	variables, row := strings.NewReplacer("$job", "pillarbox", "$__rate_interval", "1m"), ""
	for _, panel := range board.Panels {
		if panel.Type == "row" {
			row = panel.Title
		}
		for _, target := range panel.Targets {
			if row != skip {
				p.await(variables.Replace(target.Expr))
			}
			if panel.Title == "Health" {
				health = variables.Replace(target.Expr)
			}
		}
	}
	return health
}

// use sends a mount and a gateway some requests, so that their metrics exist.
func use(t *testing.T, web webConfig, mount, gateway string) {
	t.Helper()
	check(t, os.MkdirAll(mount+"/example.org/alice", 0o700))
	check(t, os.WriteFile(mount+"/example.org/alice/note", []byte("text"), 0o600))
	harness.Eventually(t, "the gateway responds", func() bool { return web.get(t, "http://"+gateway+"/bucket/key", "") != 0 })
}

func TestPrometheusOnSingleNode(t *testing.T) {
	web, addr, s3 := newWebConfig(t), harness.FreePort(t), harness.FreePort(t)
	n := harness.Start(t, harness.Options{Args: append(web.flags(allInterfaces(addr)), "--s3", s3)})
	use(t, web, n.Mount, s3)
	p := startPrometheus(t, web, addr)
	health := p.checkDashboard("Cluster")
	p.await("(" + health + ") == 0")
	n.Term()
	p.await(`ALERTS{alertname="PillarboxHealthUnknown"}`)
	p.await("absent(" + health + ")")
}

func TestPrometheusOnCluster(t *testing.T) {
	web := newWebConfig(t)
	var targets []string
	flags := func() []string {
		targets = append(targets, harness.FreePort(t))
		return web.flags(allInterfaces(targets[len(targets)-1]))
	}
	c, s3 := harness.StartClusterWith(t, t.TempDir(), flags), harness.FreePort(t)
	n := harness.Start(t, harness.Options{Conf: c.Conf, Args: flags()})
	gateway := harness.Daemon(t, exec.Command(harness.Binary(t), append([]string{"s3", "--conf", c.Conf, "--addr", s3}, flags()...)...)) //nolint:noctx // Daemon stops it
	use(t, web, n.Mount, s3)
	p := startPrometheus(t, web, targets...)
	health := p.checkDashboard("")
	p.await("(" + health + ") == 0")

	check(t, gateway.Stop())
	p.await(`ALERTS{alertname="PillarboxTargetDown"}`)
	p.await("absent(" + health + ")")
	c.OSDs[2].Kill()
	p.await(`ALERTS{alertname="PillarboxOSDDown", osd="2"}`)
	p.await(`ALERTS{alertname="PillarboxHealthCheck", code="OSD_DOWN"}`)
	p.await("(" + health + ") > 0")
}
