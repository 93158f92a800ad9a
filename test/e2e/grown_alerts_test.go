package e2e

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"pillarbox/test/harness"
)

// TestGrownSiteSendsAlerts loses a disk under load. All servers check at once, and one of them reports it.
func TestGrownSiteSendsAlerts(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	addr, received := g.Net.Addr("s3"), make(chan string, 1000)
	listener, err := g.Net.Host("s3").Listen(addr)
	ok(t, "listening", err)
	receiver := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // an incomplete one matches nothing
		received <- string(body)
	})}
	go func() { _ = receiver.Serve(listener) }() // it ends with Close
	defer func() { ok(t, "closing the receiver", receiver.Close()) }()

	alerts := func(server string, args ...string) {
		args = append(append([]string{"alerts"}, args...), "--host", server, "--state-dir", g.Path(server, "alerts"))
		if _, err := g.Try(server, args...); err != nil {
			t.Errorf("on %s: %v", server, err)
		}
	}
	checkAll := func(text string) (copies int) {
		var checks sync.WaitGroup
		for _, server := range []string{"s1", "s2", "s3"} {
			checks.Go(func() { alerts(server, "check", "--delay", "3s") })
		}
		for checks.Wait(); len(received) > 0; {
			message := <-received
			t.Log(message)
			copies += min(1, strings.Count(message, text))
		}
		return copies
	}
	wantOne := func(text string) {
		var copies int
		harness.Eventually(t, "an alert with "+text, func() bool { copies = checkAll(text); return copies > 0 })
		if copies > 1 {
			t.Errorf("%d alerts have %q", copies, text)
		}
	}
	alerts("s1", "set", "--alert", "http://"+addr+"/SECRET")
	wantOne("test message")
	g.load.start()
	g.kill("osd.3")
	wantOne("osd.3 on host s3 is down")
	g.start("osd.3")
	g.AwaitHealth("s1")
	wantOne(`"event":"recovery"`)
	if log := g.admin("audit", "ls"); strings.Count(log, "alerts") != 1 || strings.Contains(log, "SECRET") {
		t.Errorf("the audit log is:\n%s", log)
	}
	g.wantAllMail("after the alerts")
}
