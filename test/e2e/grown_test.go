package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestGrownSite runs the load through a bad link, a crash and a backup, with the commands
// of `make run-site`. With -site-for, it takes them from the user instead.
func TestGrownSite(t *testing.T) {
	if *siteLifetime != 0 {
		runSiteByHand(t)
		return
	}
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{bucket: true, standby: true})
	do := func(commands ...string) {
		t.Helper()
		for _, command := range commands {
			_, err := siteConsole{grownSite: g}.execute(strings.Fields(command)...)
			ok(t, command, err)
		}
	}
	do("load on")
	g.step("load without faults", g.awaitLoad)
	if g.load.hasFailures() {
		t.Errorf("clients have failed on a healthy site:\n%v", g.load)
	}
	do("delay s2 4ms", "loss s3 1%", "kill osd.0")
	g.step("load with faults", g.awaitLoad)
	do("start osd.0", "delay s2 0", "loss s3 0", "backup")
	if hosts := g.admin("host", "ls"); !regexp.MustCompile(`(?m)^s3 .*\bbackup\b`).MatchString(hosts) {
		t.Errorf("s3 is not listed with its backup job:\n%s", hosts)
	}
	g.wantAllMail("after the faults")
	g.awaitStandby()
	g.AwaitHealth("s1")
	t.Logf("the load:\n%v", g.load)

	ok(t, "removing a message", os.Remove(g.oldMessage))
	if err := g.checkMail(g.servers["s2"]); err == nil || !strings.Contains(err.Error(), "lost: ") {
		t.Errorf("the ledger misses a removed message: %v", err)
	}
}

// TestUpgradeGrownSite upgrades a site of the last release under load. An OSD can return to that
// release, because it reads the same formats.
func TestUpgradeGrownSite(t *testing.T) {
	harness.Long(t)
	release := harness.NewestRelease()
	g := startGrownSite(t.Context(), t, grownOptions{release: release, directLinks: true})
	osd := g.find("osd.0")
	downgradeOSD := func() {
		g.AwaitHealth("s1")
		g.stop(osd.id)
		g.install(harness.ReleasedBinary(t, release))
		osd.launch(t)
		harness.Eventually(t, "the released OSD starts or exits", func() bool { return osd.Exited() || osd.ready() })
		g.install(harness.Binary(t))
	}
	g.load.start()
	g.awaitLoad()
	g.step("upgrade", g.upgrade)
	g.awaitLoad()
	g.wantBackup()

	if downgradeOSD(); osd.Exited() {
		t.Fatalf("the release refuses an upgraded OSD:\n%s", osd.output())
	}
	g.AwaitHealth("s1")
	harness.Eventually(t, "upgrade names the OSD", func() bool {
		out, err := g.Try("s1", "upgrade")
		return err == nil && strings.Contains(out, "behind: "+osd.id+" (0.7")
	})
	g.stop(osd.id)
	g.start(osd.id)
	harness.Eventually(t, "no program is behind", func() bool {
		out, err := g.Try("s1", "upgrade")
		return err == nil && strings.HasPrefix(out, "The store uses this release's formats")
	})
	g.awaitLoad()
	g.wantAllMail("after the upgrade")
	if g.load.hasFailures() {
		t.Errorf("clients have failed during the upgrade:\n%v", g.load)
	}
	g.wantBackup()
	g.admin(append([]string{"backup", "verify", "--from", g.backups}, g.keys...)...)
	g.AwaitHealth("s1")
}
