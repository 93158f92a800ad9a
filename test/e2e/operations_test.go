//go:build beside

package e2e

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
)

// mailOp is a Dovecot command whose cost is measured.
type mailOp int

const (
	opDeliver mailOp = iota
	opFlag
	opMove
	mailOps
)

func (op mailOp) String() string { return [mailOps]string{"delivery", "flag change", "move"}[op] }

// opRunner sends one command at a time to a Dovecot, for each account in turn. Callers go through
// the operations in order, because flag changes and moves apply to the delivered messages.
type opRunner struct {
	dovecot  *dovecot
	users    []string
	lmtp     *transfer
	sessions []*imapclient.Client // by user
	done     [mailOps]int
}

// newOpRunner creates the accounts of a new domain.
func newOpRunner(t *testing.T, s *site, d *dovecot, domain string, accounts int) *opRunner {
	lmtp, err := dialTransfer(address(d.lmtp), "LHLO")
	ok(t, "connecting by LMTP", err)
	t.Cleanup(func() { _ = lmtp.Close() })
	r := &opRunner{dovecot: d, lmtp: lmtp}
	for i := range accounts {
		s.account(t, domain, fmt.Sprint("user", i), vmailID)
		r.users = append(r.users, fmt.Sprint("user", i, "@", domain))
	}
	return r
}

// warmUp runs an operation twice in each account, which creates its folders and index files.
func (r *opRunner) warmUp(t *testing.T, op mailOp) {
	if op == opFlag {
		for _, user := range r.users {
			c := r.dovecot.login(t, user, nil)
			ok(t, "CREATE", c.Create("Archive", nil).Wait())
			selectBox(t, c, "INBOX")
			r.sessions = append(r.sessions, c)
		}
	}
	for range 2 * len(r.users) {
		r.run(t, op)
	}
}

// run performs an operation in the next account, and returns the time that the client waited.
func (r *opRunner) run(t *testing.T, op mailOp) time.Duration {
	n := r.done[op]
	r.done[op]++
	user, uid, text := n%len(r.users), imap.UIDSetNum(imap.UID(1+n/len(r.users))), hexMessage(n)
	var err error
	began := time.Now()
	switch op {
	case opDeliver:
		err = r.lmtp.send(sender(n), r.users[user], text)
	case opFlag:
		err = storeFlags(r.sessions[user], uid, imap.StoreFlagsAdd, imap.FlagSeen)
	case opMove:
		_, err = r.sessions[user].Move(uid, "Archive").Wait()
	}
	took := time.Since(began)
	ok(t, op.String(), err)
	return took
}

// finish checks that the operations took effect. IMAP accepts commands for UIDs that do not exist.
func (r *opRunner) finish(t *testing.T) {
	var found [mailOps]int
	for _, c := range r.sessions {
		ok(t, "LOGOUT", c.Logout().Wait())
	}
	for _, user := range r.users {
		c := r.dovecot.login(t, user, nil)
		folders := []string{"INBOX"}
		if r.sessions != nil {
			folders = append(folders, "Archive")
		}
		for _, folder := range folders {
			n := selectBox(t, c, folder)
			found[opDeliver] += n
			found[opFlag] += len(search(t, c, &imap.SearchCriteria{Flag: []imap.Flag{imap.FlagSeen}}))
			if folder == "Archive" {
				found[opMove] += n
			}
		}
		ok(t, "LOGOUT", c.Logout().Wait())
	}
	if found != r.done {
		t.Errorf("IMAP shows %v delivered, flagged and moved messages, want %v", found, r.done)
	}
	r.dovecot.checkLog(t)
}

// hexMessage returns a message of 8 kB that compresses to about half, as real mail does.
func hexMessage(n int) []byte {
	text, rnd := fmt.Appendf(nil, "Subject: %d\r\n\r\n", n), rand.New(rand.NewPCG(uint64(n), 0))
	for range 120 {
		text = fmt.Appendf(text, "%016x%016x%016x%016x\r\n", rnd.Uint64(), rnd.Uint64(), rnd.Uint64(), rnd.Uint64())
	}
	return text
}

// quotaLimit completes the manual's quota settings. Without a limit, Dovecot does not count the mail in a delivery.
const quotaLimit = "plugin {\n  quota_rule = *:storage=100G\n}\n"

// flushWait is long enough for each OSD to flush its changes to its database.
const flushWait = 6 * time.Second

// mailPath lists the machines of startThreeOSDs that handle mail: the mail host, and then the OSDs.
var mailPath = []string{"mx", "a", "b", "c"}

// startThreeOSDs starts a cluster with a machine for each daemon. The OSDs and the mount get the flags.
func startThreeOSDs(t *testing.T, program string, flags ...string) (*harness.Servers, *site) {
	c := harness.NewServers(t, newBase(t))
	c.Program = program
	c.Found("mon")
	for _, machine := range mailPath[1:] {
		c.AddOSD(machine, flags...)
	}
	c.AwaitHealth("mon")
	return c, &site{base: newBase(t), mail: c.Mount(mailPath[0], flags...)}
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }
