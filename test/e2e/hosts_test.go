package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pillarbox/test/harness"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"
)

// newHosts is some sites that share one store: a cluster of a monitor and three
// OSDs, mounted for each, as mail hosts would.
func newHosts(t *testing.T, n int) (sites []*site) {
	t.Helper()
	if plain() {
		sites = append(sites, newSite(t))
		for len(sites) < n {
			sites = append(sites, &site{base: newBase(t), mail: sites[0].mail})
		}
		return sites
	}
	return newCluster(t).hosts(n)
}

// hosts mounts the cluster's store for some hosts.
func (c *cluster) hosts(n int, flags ...string) (sites []*site) {
	t := c.t
	t.Helper()
	daemons := append([]*daemon{c.mon}, c.osds[:]...)
	for i := range n {
		name := fmt.Sprint("mx", i+1)
		s := &site{base: newBase(t)}
		s.mail = filepath.Join(s.base, "mail")
		mkdir(t, s.mail, 0, 0o755)
		before := device(t, s.mail)
		client := filepath.Join(s.base, "conf")
		c.Join(name, client)
		s.mount = start(t, s, "pillarbox", clusterEnv, slices.Concat([]string{c.program, "up", "--conf", client}, flags, []string{s.mail})...)
		daemons = append(daemons, s.mount)
		harness.Eventually(t, "the store to be mounted", func() bool { return device(t, s.mail) != before })
		ok(t, "chmod of the mount", os.Chmod(s.mail, 0o755))
		sites = append(sites, s)
	}
	t.Cleanup(func() {
		for _, d := range slices.Backward(daemons) {
			if err := d.stop(t); err != nil {
				t.Errorf("%s ended with: %v", d.name, err)
			}
		}
	})
	return sites
}

// releases is how often the host's mount has left an account to another host.
func (s *site) releases(t *testing.T) uint64 {
	t.Helper()
	return harness.ClientStats(t, filepath.Join(s.base, "conf")).Releases
}

// takeOver repeats some work until the active host executes changes locally, and the
// idle host has released an account. A plain directory has no delegations.
func takeOver(t *testing.T, active, idle *site, work func()) {
	t.Helper()
	if plain() {
		work()
		return
	}
	made := func() uint64 { return harness.ClientStats(t, filepath.Join(active.base, "conf")).Made }
	releases := idle.releases(t)
	harness.Eventually(t, "the delegation to follow the active host", func() bool {
		before := made()
		work()
		return made() > before && idle.releases(t) > releases
	})
}

// toggleDraft sets and clears a flag of the last message in the selected mailbox.
func toggleDraft(t *testing.T, c *imapclient.Client) {
	t.Helper()
	uids := search(t, c, &imap.SearchCriteria{})
	for _, op := range []imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel} {
		ok(t, "STORE", storeFlags(c, imap.UIDSetNum(slices.Max(uids)), op, imap.FlagDraft))
	}
}

// takeTurns has each of two hosts change flags in a user's INBOX until it has the delegation.
// The other host's session stays open.
func takeTurns(t *testing.T, hosts []*site, servers []*dovecot, user string) {
	t.Helper()
	var sessions [2]*imapclient.Client
	for h := range sessions {
		sessions[h] = servers[h].login(t, user, nil)
		selectBox(t, sessions[h], "INBOX")
	}
	for h, c := range sessions {
		takeOver(t, hosts[h], hosts[1-h], func() { toggleDraft(t, c) })
	}
	for _, c := range sessions {
		ok(t, "LOGOUT", c.Logout().Wait())
	}
}

// killMount kills a host's mount. If the test ends before mountAgain, it detaches the dead mount.
func (s *site) killMount(t *testing.T) {
	killed := s.mount
	killed.kill()
	t.Cleanup(func() {
		if s.mount == killed {
			ok(t, "unmounting", syscall.Unmount(s.mail, syscall.MNT_DETACH))
		}
	})
}

// mountAgain mounts the store of a host whose mount was killed.
func (s *site) mountAgain(t *testing.T) {
	t.Helper()
	ok(t, "unmounting", syscall.Unmount(s.mail, syscall.MNT_DETACH))
	before := device(t, s.mail)
	s.mount = s.mount.again(t, s, "pillarbox-again")
	harness.Eventually(t, "the store to be mounted again", func() bool { return device(t, s.mail) != before })
}

// cluster is a monitor and three OSDs.
type cluster struct {
	*harness.Cluster
	t       *testing.T
	site    *site // for what the daemons print
	program string
	mon     *daemon
	osds    [3]*daemon
}

var clusterEnv = []string{"HOME=/nonexistent"}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	hc := harness.StartCluster(t)
	c := &cluster{Cluster: hc, t: t, site: &site{base: newBase(t)}, program: harness.Binary(t), mon: &daemon{name: "mon", Process: hc.Mon}}
	for i, p := range hc.OSDs {
		c.osds[i] = &daemon{name: fmt.Sprint("osd", i), Process: p}
	}
	return c
}

func (c *cluster) run(args ...string) string {
	c.t.Helper()
	return strings.TrimSpace(must(c.t, 0, append([]string{c.program}, args...)...))
}

// idler is a client in IDLE.
type idler struct {
	user  string
	heard chan heard
}

type heard struct {
	messages uint32
	at       time.Time
}

// TestIdleAcrossHosts has clients in IDLE on one host while mail comes on another,
// and tells how long after its delivery was acknowledged they hear of it.
func TestIdleAcrossHosts(t *testing.T) {
	harness.Long(t)
	const clients, rounds = 5, 12
	hosts := newHosts(t, 2)
	set := loadMail(t, rounds+1)
	da, db := startDovecot(t, hosts[0]), startDovecot(t, hosts[1])
	deliver := func(user string, i int) time.Time {
		inject(t, da.lmtp, "LHLO", 1, set[i:i+1], func(int) string { return user })
		return time.Now()
	}
	var idlers []*idler
	var homes []string
	for k := range clients {
		name := fmt.Sprint("user", k)
		homes = append(homes, hosts[0].account(t, "idle.test", name, vmailID))
		c := &idler{user: name + "@idle.test", heard: make(chan heard, 10*rounds)}
		deliver(c.user, 0)
		defer c.idle(t, db)()
		idlers = append(idlers, c)
	}
	var took []time.Duration
	for i := 1; i <= rounds; i++ {
		if i == 1 || i == rounds { // the client in IDLE must hear of mail after its host has released the account
			lock := filepath.Join(homes[i%clients], "busy.lock")
			takeOver(t, hosts[0], hosts[1], func() {
				ok(t, "creating a lock file", os.WriteFile(lock, nil, 0o600))
				ok(t, "removing a lock file", os.Remove(lock))
			})
		}
		var acked []time.Time
		for _, c := range idlers {
			acked = append(acked, deliver(c.user, i))
		}
		for k, c := range idlers {
			hear(t, c.heard, func(h heard) bool {
				if h.messages != uint32(i+1) {
					return false
				}
				took = append(took, max(0, h.at.Sub(acked[k])))
				return true
			})
		}
	}
	slices.Sort(took)
	t.Logf("clients in IDLE on another host heard of %d messages %v after the delivery at the median, %v at the 99th percentile",
		len(took), took[len(took)/2], took[len(took)*99/100])
	da.checkLog(t)
	db.checkLog(t)
}

// idle begins IDLE in the INBOX; what it returns ends it.
func (i *idler) idle(t *testing.T, d *dovecot) (end func()) {
	t.Helper()
	c := d.login(t, i.user, &imapclient.Options{UnilateralDataHandler: &imapclient.UnilateralDataHandler{
		Mailbox: func(data *imapclient.UnilateralDataMailbox) {
			if data.NumMessages != nil {
				i.heard <- heard{*data.NumMessages, time.Now()}
			}
		},
	}})
	selectBox(t, c, "INBOX")
	idle, err := c.Idle()
	ok(t, "IDLE", err)
	return func() {
		ok(t, "DONE", idle.Close())
		ok(t, "IDLE", idle.Wait())
	}
}
