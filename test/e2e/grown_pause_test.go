package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestGrownSiteServerFails logs how long three kinds of users on s1 wait when s2 freezes or dies.
// None of their commands may fail.
func TestGrownSiteServerFails(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	g.admin("balancer", "off") // the accounts are chosen by their leaders
	s1, s2 := g.servers["s1"], g.servers["s2"]
	kinds := []struct {
		name  string
		boxes []*mailboxLedger
	}{
		{"leader and mail host are well", g.ledgers("well.test", func(leader int) bool { return leader != 1 })},
		{"the leader was on s2", g.ledgers("led.test", func(leader int) bool { return leader == 1 })},
		{"active on s2", g.ledgers("active.test", func(int) bool { return true })},
	}
	measure := func(event string, begin func() (end func())) {
		onS2 := startUsers(t, s2.dovecot, kinds[2].boxes, "LMTP")
		defer onS2.stop()
		var loads []*userLoad
		for _, kind := range kinds {
			loads = append(loads, startUsers(t, s1.dovecot, kind.boxes, "LMTP", "APPEND"))
		}
		onS2.awaitRounds(t, 2)
		for _, users := range loads {
			users.takeWaits()
		}
		defer begin()()
		time.Sleep(3 * time.Second) // caches can hide the start of a pause
		for i, users := range loads {
			users.awaitRounds(t, 2)
			if users.stop(); len(users.failures) > 0 {
				t.Errorf("%s: commands on s1 have failed", event)
			}
			t.Logf("%s, %s: %s", event, kinds[i].name, users.takeWaits())
		}
	}
	for i := range 150 { // a real mail host has a lease in nearly every group
		s2.account(t, "idle.test", fmt.Sprint("user", i), vmailID)
	}
	measure("no fault", func() func() { return func() {} })
	measure("s2 freezes", func() func() { return g.freeze("s2") })
	g.AwaitHealth("s1")
	measure("s2 dies", func() func() { g.kill("s2"); return func() { g.start("s2") } })
	g.wantAllMail("after the failures")
	for _, kind := range kinds {
		for _, box := range kind.boxes {
			box.verify(t, s2.dovecot)
		}
	}
}

// ledgers creates four mailboxes whose groups have matching leaders.
func (g *grownSite) ledgers(domain string, match func(leader int) bool) (boxes []*mailboxLedger) {
	for i := 0; len(boxes) < 4; i++ {
		user := fmt.Sprintf("user%d@%s", i, domain)
		g.servers["s1"].account(g.t, domain, fmt.Sprint("user", i), vmailID)
		if match(g.where(g.servers["s1"].home(user)).Meta.OSDs[0]) {
			boxes = append(boxes, newMailboxLedger(g.t, g.servers["s1"].dovecot, user, len(boxes)%2 == 1))
		}
	}
	return boxes
}

// TestGrownSitePausedServerResumes pauses a server as a snapshot does. Its users only wait, because no
// other host needs their accounts.
func TestGrownSitePausedServerResumes(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	s2 := g.servers["s2"]
	boxes := newLedgers(t, s2.site, s2.dovecot)
	users := startUsers(t, s2.dovecot, slices.Repeat(boxes, 3), "LMTP", "APPEND", "FETCH")
	users.awaitRounds(t, 2)
	thaw := g.freeze("s2")
	time.Sleep(13 * time.Second)
	thaw()
	users.awaitRounds(t, 3)
	if users.stop(); len(users.failures) > 0 {
		t.Error(users.takeWaits())
	}
	if log := g.find("mount.s2").Log(); !strings.Contains(log, "the lease was resumed") || strings.Contains(log, "changes were lost") {
		t.Error("the mount has not resumed its leases")
	}
	for _, box := range boxes {
		box.verify(t, g.servers["s1"].dovecot)
	}
	g.wantAllMail("after the pause")
}
