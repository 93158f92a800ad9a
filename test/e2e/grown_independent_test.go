package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// stallDrill stalls some accounts of a grown site, while bystanders use other accounts on s1.
type stallDrill struct {
	*grownSite
	boxes []*mailboxLedger // s2 never uses them
}

// TestGrownSiteAccountsAreIndependent requires that the bystanders make progress before a stalled
// change returns. It logs their longest waits.
func TestGrownSiteAccountsAreIndependent(t *testing.T) {
	harness.Long(t)
	g := startGrownSite(t.Context(), t, grownOptions{directLinks: true})
	g.admin("balancer", "off") // loseQuorum chooses accounts by their disks
	s := g.servers["s1"]
	d := stallDrill{g, newLedgers(t, s.site, s.dovecot)}
	g.load.start()
	d.observe("no fault", d.boxes, func(*userLoad) { g.awaitLoad() })
	d.observe("accounts move", d.boxes, d.moveAccounts)
	d.observe("the other mail host hangs", d.boxes, d.hangHost)
	g.awaitLoad()
	d.loseQuorum()
	g.wantAllMail("after the stalls")
	for _, box := range d.boxes {
		box.verify(t, g.servers["s2"].dovecot)
	}
}

// observe runs bystanders during an event. None of their commands may fail.
func (d stallDrill) observe(name string, boxes []*mailboxLedger, event func(bystanders *userLoad)) {
	users := startUsers(d.t, d.servers["s1"].dovecot, boxes, "LMTP", "APPEND", "SELECT", "LMTP")
	users.awaitRounds(d.t, 1)
	users.takeWaits()
	event(users)
	users.stop()
	if len(users.failures) > 0 {
		d.t.Errorf("%s: commands in other accounts have failed", name)
	}
	d.t.Logf("%s: %s", name, users.takeWaits())
}

// moveAccounts acts as a control panel. Each move waits until s2 has forgotten the old name.
func (d stallDrill) moveAccounts(*userLoad) {
	s1, s2 := d.servers["s1"], d.servers["s2"]
	d.addAccount("resident@new.test")
	for i := range 3 {
		from, to := fmt.Sprintf("mover%d@old.test", i), fmt.Sprintf("mover%d@new.test", i)
		d.addAccount(from)
		_, err := os.Stat(s2.home(from))
		ok(d.t, "moving an account", errors.Join(err, os.Rename(s1.home(from), s1.home(to))))
		if exists(s2.home(from)) || !exists(s2.home(to)) {
			d.t.Errorf("s2 does not see the move of %s", from)
		}
		d.deliver("s2", to, smallLetter)
	}
}

// hangHost stalls the accounts of the load, and the creation of one in the bystanders' domain.
func (d stallDrill) hangHost(bystanders *userLoad) {
	mount := d.find("mount.s2")
	bystanders.idle()
	mount.Freeze()
	created := d.overtake(bystanders, func() error { return os.Mkdir(d.servers["s1"].home("newcomer@example.org"), 0o700) })
	mount.Thaw()
	ok(d.t, "creating an account", <-created)
}

// loseQuorum stops two of the four disks. The groups on both stall, and the others continue.
func (d stallDrill) loseQuorum() {
	s, disk := d.servers["s1"], d.diskWithoutRoot()
	user := d.addAccountOn(disk, "stalled.test")
	maildir := filepath.Join(s.home(user), "Maildir")
	// This ends the delegation of s1, whose rename then needs a commit.
	ok(d.t, "writing on s2", writeSynced(d.servers["s2"].home(user)+"/Maildir/tmp/draft", []byte("text")))
	spared := slices.DeleteFunc(slices.Clone(d.boxes), func(box *mailboxLedger) bool {
		// A large body can belong to any group of the data pool.
		return box.size == "large" || slices.Contains(d.where(s.home(box.user)).Meta.OSDs, disk)
	})
	if len(spared) == 0 {
		d.t.Fatalf("all bystanders are on osd.%d", disk)
	}
	d.stop("osd.1", osdName(disk))
	var renamed <-chan error
	d.observe("other groups have no quorum", spared, func(bystanders *userLoad) {
		bystanders.idle()
		renamed = d.overtake(bystanders, func() error { return os.Rename(maildir+"/tmp/draft", maildir+"/draft") })
	})
	d.start("osd.1", osdName(disk))
	ok(d.t, "the stalled rename", <-renamed)
	d.AwaitHealth("s1")
}

// overtake starts a change that stalls, and requires that each idle bystander completes a command meanwhile.
// A hung host stalls a change only until its lease ends, which leaves no time for the load's pauses.
func (d stallDrill) overtake(bystanders *userLoad, change func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- change() }()
	<-harness.After(500 * time.Millisecond)
	if bystanders.runOnce(d.t); len(result) > 0 {
		d.t.Error("the bystanders have continued only after the stalled change")
	}
	return result
}
