package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/ops/adminapi"
	"pillarbox/mon/member"
	"pillarbox/mon/monapi"
	"pillarbox/test/harness"
)

func TestCluster(t *testing.T) {
	c := harness.StartCluster(t)
	client := filepath.Join(t.TempDir(), "client")
	c.Join("mx1", client)
	n := harness.Start(t, harness.Options{Conf: client})
	refuses(t, 2, "an admin's credentials", "--conf", client, n.Mount)
	d := startDashboard(t, "--conf", c.Conf, n.Mount)
	b := startBrowser(t, d.url)
	b.logIn(d)
	b.await("#health", "Healthy", "3 of 3 OSDs")
	b.await("#growth", "Not enough data")
	b.expect("#backup", "Unknown", "Log shipping: off")

	perDay := restartWithHistory(t, d, c.Conf, n.Mount)
	b.await("body", "Login token") // the session has ended
	b.logIn(d)
	b.await("#growth", "Growing by "+humanize.IBytes(perDay)+" a day over the last 7 days")
	restoreFolder(t, b, d, n.Mount)
	if log := harness.Run(t, "audit", "ls", "--conf", c.Conf); len(regexp.MustCompile(`token dashboard from 127.0.0.1.*(quota set|trash restore)`).FindAllString(log, -1)) != 2 {
		t.Errorf("the audit log does not name the dashboard for the quota and the restore:\n%s", log)
	}
	namedQuotaWarning(t, b, d, n.Mount)
	backUp(t, n.Mount, "--conf", client, "--work-dir", t.TempDir())

	b.click(`nav [href="/"]`)
	b.await("#backup", "B at ") // its size and time
	b.await(".u-legend", "Operations", "P99", "Used")
	if *screenshots != "" { // give the charts something to show
		for i, end := 0, time.Now().Add(30*time.Second); time.Now().Before(end); i++ {
			deliver(t, fmt.Sprintf("%s/example.net/user%d/Maildir", n.Mount, i%8), i, "list@example.org", "Digest", 4000)
			time.Sleep(20 * time.Millisecond)
		}
	}
	b.screenshot("healthy")
	b.click(`nav [href="/pools"]`)
	b.await("table", "meta", "data", "3 replicas, one per host", "KiB")
	b.screenshot("pools")
	b.click(`nav [href="/clients"]`)
	b.await("table", "client.mx1", "mount", "\tconnected")
	b.screenshot("clients")

	b.click(`nav [href="/"]`)
	c.OSDs[2].Kill()
	b.await("#health", "Warning", "OSD_DOWN", "osd.2 on host h2 is down", "Restart or replace it")
	b.await("#health", "Mail is less protected") // once the elections are over
	b.await("#recovery", "Waiting")
	b.screenshot("warning")
	b.click(`nav [href="/hosts"]`)
	b.expect("#osd-2", "down, in")
	b.expect("#osd-0", "up, in", "%")
	b.screenshot("hosts")
	b.click(`nav [href="/top"]`)
	b.await("#content", "osd.2 is unknown (down)", "osd.0 on h0")

	b.click(`nav [href="/"]`)
	c.Mon.Kill()
	b.await("#health", "Unknown", "The monitors do not respond")
	b.screenshot("unknown")
}

// restartWithHistory gives the stopped dashboard a file of release 0.6 with two weeks of steady growth.
func restartWithHistory(t *testing.T, d *dashboard, conf, mount string) (perDay uint64) {
	t.Helper()
	check(t, d.Stop())
	status, err := adminapi.Status.Call(t.Context(), adminapi.Mount(mount), adminapi.None{})
	check(t, err)
	self, err := member.Open(conf, slog.New(slog.DiscardHandler))
	check(t, err)
	history, err := monapi.GrowthRecord.Call(t.Context(), self.Mons.Command, monapi.GrowthReport{})
	check(t, errors.Join(err, self.Close()))
	samples := history.Samples
	perDay = samples[0].Used / 200
	for first := samples[0]; len(samples) < 15; {
		first.Time, first.Used = first.Time.Add(-24*time.Hour), first.Used-perDay
		samples = append([]monapi.SpaceSample{first}, samples...)
	}
	data, err := json.Marshal(map[string]any{"format": 1, "samples": samples})
	check(t, err)
	check(t, os.WriteFile(d.state+"/history-"+status.FSID+".json", data, 0o600))
	d.start()
	return perDay
}

func restoreFolder(t *testing.T, b *browser, d *dashboard, mount string) {
	t.Helper()
	maildir := mount + "/example.org/alice/Maildir"
	deliver(t, mount+"/example.org/bob/Maildir", 0, "alice@example.org", "Photos", 200_000)
	inbox := deliver(t, maildir, 0, "bob@example.org", "Lunch", 900)
	want := map[string][]byte{}
	for i, subject := range []string{"Budget for 2027", "Re: Budget for 2027", "Floor plan"} {
		path := deliver(t, maildir+"/.Projects", i+1, "bob@example.org", subject, 40_000*i)
		content, err := os.ReadFile(path)
		check(t, err)
		want[path] = content
	}
	check(t, os.RemoveAll(maildir+"/.Projects"))
	check(t, os.Remove(inbox))

	b.click(`nav [href="/accounts"]`)
	b.await("#accounts tbody tr:first-child", "example.org/bob") // the largest
	b.fill("#q", "Alice@example.org")
	b.click("#search")
	if got := b.text("#accounts"); strings.Contains(got, "bob") {
		t.Errorf("the search for alice shows:\n%s", got)
	}
	b.clickInRow("#accounts", "example.org/alice")
	b.fill("#size", "5 GiB")
	b.click("#save")
	if got := harness.Run(t, "quota", "get", filepath.Dir(maildir)); !strings.Contains(got, "5.0 GiB") {
		t.Errorf("the quota is:\n%s", got)
	}
	b.expect("#messages", "Floor plan", "Lunch", "bob@example.org")
	b.screenshot("account")
	b.clickInRow("#folders", "Projects")
	b.await("#restored", "Restored 3 files")
	for path, content := range want {
		if got, err := os.ReadFile(path); err != nil || string(got) != string(content) {
			t.Errorf("%s has %d of %d bytes: %v", path, len(got), len(content), err)
		}
	}
	if exists(inbox) || !exists(maildir+"/.Projects/tmp") {
		t.Error("the restore did not bring back exactly the folder")
	}
	b.reloadUntil(d.url+"/accounts", "#accounts", "5.0 GiB")
	b.screenshot("accounts")
}
