//go:build beside

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
)

var parallelRoundTrip = flag.Duration("parallel-round-trip", 100*time.Millisecond, "the delay that TestBenchParallel adds")

const (
	parallelUsers    = 16
	parallelMessages = 10 // for each user
)

// TestBenchParallel compares the rates of many users and of one, on a mail host far from the OSDs.
func TestBenchParallel(t *testing.T) {
	h, servers := startColdCluster(t)
	d, mx := h.dovecots[0], &site{mail: servers.Path("mx", "mail")}
	var users []string
	for i := range 1 + parallelUsers {
		mx.account(t, "example.org", fmt.Sprint("u", i), vmailID)
		users = append(users, fmt.Sprint("u", i, "@example.org"))
	}
	deliver := func(user string, messages int) error {
		lmtp, err := dialTransfer(address(d.lmtp), "LHLO")
		if err != nil {
			return err
		}
		for n := range messages {
			err = errors.Join(err, lmtp.send(sender(n), user, h.set[n].Wire()))
		}
		return errors.Join(err, lmtp.Close())
	}
	sessions := map[string]func() error{}
	for _, user := range users {
		ok(t, "the first delivery", deliver(user, 1))
		c := d.login(t, user, nil)
		ok(t, "CREATE", c.Create("Archive", nil).Wait())
		sessions[user] = func() error {
			_, err := c.Select("INBOX", nil).Wait()
			for n := 0; n < parallelMessages && err == nil; n++ {
				first := imap.SeqSetNum(1)
				_, fetched := c.Fetch(first, &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
				flagged := storeFlags(c, first, imap.StoreFlagsAdd, imap.FlagFlagged)
				_, moved := c.Move(first, "Archive").Wait()
				err = errors.Join(fetched, flagged, moved)
			}
			return err
		}
	}
	h.lines[0].SetRoundTrip(*parallelRoundTrip)
	t.Cleanup(func() { h.lines[0].SetRoundTrip(0) })

	compare := func(load string, work func(user string) error) {
		one, many := messageRate(t, users[:1], work), messageRate(t, users[1:], work)
		t.Logf("%s: %.1f messages a second with one user, %.1f with %d: ratio %.1f", load, one, many, parallelUsers, many/one)
	}
	lmtp := func(user string) error { return deliver(user, parallelMessages) }
	compare("LMTP", lmtp)
	compare("IMAP fetch, flag and move", func(user string) error { return sessions[user]() })

	quiet := messageRate(t, users[:1], lmtp)
	stop := churnAccounts(t.Context(), servers.Path("imap", "mail/example.org"))
	busy := messageRate(t, users[:1], lmtp)
	ok(t, "creating and removing accounts", stop())
	t.Logf("LMTP to one user while another host creates and removes accounts in the domain: ratio %.2f", busy/quiet)
	d.checkLog(t)
}

// churnAccounts acts as a busy control panel until stop is called.
func churnAccounts(ctx context.Context, domain string) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() {
		var err error
		for i := 0; err == nil && ctx.Err() == nil; i++ {
			home := fmt.Sprint(domain, "/guest", i)
			err = errors.Join(os.Mkdir(home, 0o700), os.Remove(home))
		}
		result <- err
	}()
	return func() error { cancel(); return <-result }
}

// messageRate runs work for all users at once.
func messageRate(t *testing.T, users []string, work func(user string) error) float64 {
	t.Helper()
	errs, began := make([]error, len(users)), time.Now()
	var running sync.WaitGroup
	for i, user := range users {
		running.Go(func() { errs[i] = work(user) })
	}
	running.Wait()
	ok(t, "the load", errors.Join(errs...))
	return float64(len(users)*parallelMessages) / time.Since(began).Seconds()
}
