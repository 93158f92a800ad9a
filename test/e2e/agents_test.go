package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net/textproto"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// agents are all delivery agents, each with an account of its own.
type agents struct {
	t       *testing.T
	site    *site
	postfix *postfix
	exim    *exim
	dovecot *dovecot
	mail    []mailset.Message // one for before the outage, one for during it
}

var agentAccounts = []string{"local.test/pbalice", "example.org/virtual", "example.org/exim", "example.org/lmtp", "example.org/lda", "example.org/maildrop"}

// startAgents starts the servers and delivers a first message with each agent.
func startAgents(t *testing.T, s *site) *agents {
	for _, user := range []string{"virtual", "exim", "lmtp", "lda", "maildrop"} {
		s.account(t, "example.org", user, vmailID)
	}
	s.account(t, "local.test", "pbalice", aliceID)
	homes(t, s.mail+"/local.test")
	maildrop(t, s, nil, "example.org", "maildrop") // creates its filter and Maildir
	a := &agents{t, s, startPostfix(t, s, []string{"virtual"}), startExim(t, s), startDovecot(t, s), random(2)}
	a.enqueue(0)
	a.deliver(0)
	return a
}

// enqueue hands a message to the servers that have a queue.
func (a *agents) enqueue(i int) {
	ok(a.t, "queueing", errors.Join(
		a.send(a.postfix.port, "EHLO", "virtual@example.org", i),
		a.send(a.postfix.port, "EHLO", "pbalice@local.test", i),
		a.send(a.exim.port, "EHLO", "exim@example.org", i),
	))
}

func (a *agents) send(port int, hello, to string, i int) error {
	c, err := dialTransfer(address(port), hello)
	if err != nil {
		return err
	}
	return errors.Join(c.send(sender(i), to, a.mail[i].Wire()), c.Close())
}

func (a *agents) pipe(i int, argv ...string) error {
	cmd := command(vmailID, argv...)
	cmd.Env, cmd.Stdin = append(cmd.Env, libraryPath()), bytes.NewReader(a.mail[i].Stored())
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// attempt runs Exim's queue and the agents without a queue, and passes on the latter's results.
func (a *agents) attempt(i int, result func(agent string, err error)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { result("LMTP", a.send(a.dovecot.lmtp, "LHLO", "lmtp@example.org", i)) })
	wg.Go(func() {
		result("LDA", a.pipe(i, "/usr/lib/dovecot/dovecot-lda", "-e", "-c", a.dovecot.conf, "-d", "lda@example.org"))
	})
	wg.Go(func() {
		result("maildrop", a.pipe(i, serversRoot+"/usr/bin/maildrop", a.site.base+"/mailfilter", "example.org", "maildrop"))
	})
	must(a.t, 0, eximBinary, "-C", a.exim.conf, "-qf")
}

// deliver completes message i, and checks that each account has every message once.
func (a *agents) deliver(i int) {
	t := a.t
	a.postfix.delivered(t)
	a.attempt(i, func(agent string, err error) {
		if err != nil {
			t.Errorf("%s: %v", agent, err)
		}
	})
	for _, account := range agentAccounts {
		stored := must(t, 0, "find", a.site.mail+"/"+account+"/Maildir/new", "-type", "f", "-exec", "cat", "{}", "+")
		for _, m := range a.mail[:i+1] {
			_, body, _ := strings.Cut(string(m.Raw), "\n\n")
			if n := strings.Count(stored, body); n != 1 {
				t.Errorf("%s has %d copies of %s", account, n, m.ID)
			}
		}
	}
	cleanLog(t, a.postfix.log, nil, "status=bounced")
	cleanLog(t, a.exim.log, nil, " ** ")
}

// deferUntil checks that every agent defers a message now, and delivers it after repair.
func (a *agents) deferUntil(repair func()) {
	t := a.t
	a.enqueue(1)
	a.attempt(1, func(agent string, err error) {
		const tempFail = 75 // sysexits.h
		if reply, is := errors.AsType[*textproto.Error](err); is && reply.Code/100 == 4 {
			return
		}
		if exit, is := errors.AsType[*exec.ExitError](err); !is || exit.ExitCode() != tempFail {
			t.Errorf("%s: %v, want a temporary failure", agent, err)
		}
	})
	for _, agent := range []string{"virtual", "local"} {
		failed := regexp.MustCompile("relay=" + agent + ",.*status=(deferred|bounced)")
		harness.Eventually(t, agent+"(8) has tried", func() bool {
			log, err := os.ReadFile(a.postfix.log)
			return err == nil && failed.Match(log)
		})
	}
	repair()
	harness.Eventually(t, "the store takes writes", func() bool {
		accounts := "set -e; for d in \"$0\"/*/*; do echo probe >$d/probe; sync $d/probe; done"
		return command(0, "sh", "-c", accounts, a.site.mail).Run() == nil
	})
	a.deliver(1)
}
