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

func TestUpgradeGrownSite(t *testing.T) { upgradeGrownSite(t, harness.NewestRelease()) }

func TestUpgradeGrownSiteFormats(t *testing.T) { upgradeGrownSite(t, harness.OlderFormatRelease) }

// upgradeGrownSite upgrades a site of a release under load. An OSD can return to that
// release until newer formats are enabled.
func upgradeGrownSite(t *testing.T, release string) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{release: release, directLinks: true})
	newFormats := release == harness.OlderFormatRelease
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
		t.Fatalf("the release refuses an OSD before --enable:\n%s", osd.output())
	}
	g.AwaitHealth("s1")
	if newFormats {
		refused(t, g.Servers, osd.id, "s1", "upgrade", "--enable")
	}
	g.stop(osd.id)
	g.start(osd.id)
	harness.Eventually(t, "upgrade --enable", func() bool {
		out, err := g.Try("s1", "upgrade", "--enable")
		return err == nil && strings.Contains(out, "uses this release's formats")
	})
	g.awaitLoad()

	switch downgradeOSD(); {
	case newFormats && (!osd.Exited() || !strings.Contains(osd.output(), "format")):
		t.Fatalf("the release does not refuse the new format:\n%s", osd.output())
	case !newFormats && osd.Exited():
		t.Fatalf("the release refuses an OSD of its own format:\n%s", osd.output())
	}
	g.start(osd.id)
	g.wantAllMail("after the upgrade")
	if g.load.hasFailures() {
		t.Errorf("clients have failed during the upgrade:\n%v", g.load)
	}
	g.wantBackup()
	g.admin(append([]string{"backup", "verify", "--from", g.backups}, g.keys...)...)
	g.AwaitHealth("s1")
}
