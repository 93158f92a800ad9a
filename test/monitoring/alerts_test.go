package monitoring

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

const (
	alertRules = "../../deploy/monitoring/alerts.yml"
	alertTests = "testdata/alerts_test.yml"
	dashboard  = "../../deploy/monitoring/grafana.json"
	manual     = "../../docs/guides/monitoring.md"
)

func TestMain(m *testing.M) { os.Exit(harness.Suite(m.Run, "prometheus", "promtool")) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

func TestAlertRules(t *testing.T) {
	for _, args := range [][]string{{"check", "rules", alertRules}, {"test", "rules", alertTests}} {
		if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %q: %v\n%s", args, err, out)
		}
	}
	rules, tests, page := read(t, alertRules), read(t, alertTests), read(t, manual)
	for _, alert := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(rules, -1) {
		if !strings.Contains(tests, "name: "+alert[1]+"\n") || !strings.Contains(page, "`"+alert[1]+"`") {
			t.Errorf("%s needs a test and a row in the manual", alert[1])
		}
	}
	// Other tests compare the manual's table with the metrics that the daemons export.
	for _, metric := range regexp.MustCompile(`pillarbox_\w+`).FindAllString(rules, -1) {
		if !strings.Contains(page, "`"+metric+"`") {
			t.Errorf("a rule uses the unknown metric %s", metric)
		}
	}
}
