//go:build beside

package e2e

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

// dayJob is something that a site with two mail hosts does all day.
type dayJob struct {
	name, unit string
	// prepare fills an account, and returns the part that is measured.
	prepare func(*daySite, *testing.T) dayWork
}

// dayWork returns how many units it has done.
type dayWork func() (units int)

var dayJobs = []dayJob{
	{"flag change", "change", func(s *daySite, t *testing.T) dayWork { return s.changeFlags(t, false) }},
	{"flag change beside a polling host", "change", func(s *daySite, t *testing.T) dayWork { return s.changeFlags(t, true) }},
	{"flag change beside a distant polling host", "change", (*daySite).changeFlagsBesideDistant},
	{"flag changes on both hosts", "change", (*daySite).changeFlagsOnBoth},
	{"deliver on one host, read on another", "message", (*daySite).deliverAndRead},
	{"restore beside a listing host", "restore", (*daySite).restoreBesideLister},
	{"warm delivery", "message", (*daySite).deliverWarm},
	{"cold STATUS", "50 folders", (*daySite).coldStatus},
	{"list message", "recipient", (*daySite).deliverToList},
	{"cold search", "message", (*daySite).coldSearch},
	{"cold download", "message", (*daySite).coldDownload},
	{"expunge", "message", (*daySite).expunge},
}

const (
	smallFolder  = 200
	largeFolder  = 1000
	pollInterval = 100 * time.Millisecond
	// dovecotSettles is how long Dovecot lists a directory again after its last change.
	dovecotSettles = 2 * time.Second
)

// dayCost is per unit. The waits and requests are those of both mounts.
type dayCost struct{ waits, requests, cpuMillis, millis float64 }

// daySite is a cluster with two mail hosts, whose Dovecot has the manual's settings.
type daySite struct {
	cluster  *harness.Servers
	line     *harness.DelayLine // of the first host
	sites    [2]*site
	dovecots [2]*dovecot
	mail     []mailset.Message
	accounts int
}

// benchDay runs each job with this build and the last release in turn, and logs the medians.
func benchDay(t *testing.T, program, released string) {
	sites := [...]*daySite{startDaySite(t, program), startDaySite(t, released)}
	table := "| Job | Per | Waits | Last release | FUSE requests | Last release | CPU ms | Relative | ms | Last release |\n|---|---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
	for _, job := range dayJobs {
		if !regexp.MustCompile(*featureFilter).MatchString(job.name) {
			continue
		}
		var costs [len(sites)][]dayCost
		for range *dayRepeats {
			for i, s := range sites {
				costs[i] = append(costs[i], s.measure(t, job))
			}
		}
		t.Logf("%s: %.2f, last release %.2f", job.name, costs[0], costs[1])
		now, old := medianCost(costs[0]), medianCost(costs[1])
		table += fmt.Sprintf("| %s | %s | %.2f | %.2f | %.0f | %.0f | %.2f | %.2f | %.1f | %.1f |\n", job.name, job.unit,
			now.waits, old.waits, now.requests, old.requests, now.cpuMillis, now.cpuMillis/old.cpuMillis, now.millis, old.millis)
	}
	t.Logf("\n%s", table)
}

func medianCost(costs []dayCost) dayCost {
	var waits, requests, cpu, times []float64
	for _, c := range costs {
		waits, requests = append(waits, c.waits), append(requests, c.requests)
		cpu, times = append(cpu, c.cpuMillis), append(times, c.millis)
	}
	return dayCost{median(waits), median(requests), median(cpu), median(times)}
}

func startDaySite(t *testing.T, program string) *daySite {
	c := harness.NewServers(t, newBase(t))
	c.Program = program
	s := &daySite{cluster: c, line: c.Net.AddDistantHost(coldHostNames[0]), mail: loadMail(t, largeFolder)}
	c.Found("mon")
	for _, machine := range mailPath[1:] {
		c.AddOSD(machine)
	}
	c.AwaitHealth("mon")
	for i, name := range coldHostNames {
		s.sites[i] = &site{base: newBase(t), mail: c.Mount(name), dovecotHost: name, dovecotSettings: quotaLimit}
		s.dovecots[i] = startDovecot(t, s.sites[i])
	}
	return s
}

// counters returns totals. The CPU time is that of the mounts and the OSDs.
func (s *daySite) counters(t *testing.T) (c dayCost) {
	for _, name := range coldHostNames {
		conf := s.cluster.Path(name, "client")
		c.waits += float64(harness.ClientStats(t, conf).Waits)
		c.requests += float64(harness.MountRequests(t, conf))
	}
	for _, machine := range slices.Concat(coldHostNames[:], mailPath[1:]) {
		cpu, _ := s.cluster.Net.Host(machine).Usage()
		c.cpuMillis += millis(cpu)
	}
	return c
}

// measure includes the work that follows a job, and subtracts the daemons' idle CPU time.
func (s *daySite) measure(t *testing.T, job dayJob) (c dayCost) {
	finished := t.Run(job.name, func(t *testing.T) { // its cleanups end the job's sessions
		work := job.prepare(s, t)
		time.Sleep(*dayRest)
		rested := s.counters(t)
		time.Sleep(deferredWork)
		before, began := s.counters(t), time.Now()
		units := float64(work())
		took := time.Since(began)
		time.Sleep(deferredWork)
		after := s.counters(t)
		idle := (before.cpuMillis - rested.cpuMillis) * time.Since(began).Seconds() / deferredWork.Seconds()
		c = dayCost{
			(after.waits - before.waits) / units, (after.requests - before.requests) / units,
			(after.cpuMillis - before.cpuMillis - idle) / units, millis(took) / units,
		}
	})
	if !finished {
		t.FailNow()
	}
	return c
}

// newAccount fills an inbox through one host, whose Dovecot then indexes it. It returns the open session.
func (s *daySite) newAccount(t *testing.T, host, messages int) (user string, c *imapclient.Client) {
	s.accounts++
	name := fmt.Sprint("u", s.accounts)
	home, user := s.sites[host].account(t, "example.org", name, vmailID), name+"@example.org"
	c = s.dovecots[host].login(t, user, nil)
	selectBox(t, c, "INBOX")
	for n := range messages {
		text := s.mail[n*len(s.mail)/messages].Stored()
		ok(t, "storing a message", os.WriteFile(fmt.Sprintf("%s/Maildir/cur/%d.M1P1.mx,S=%d:2,S", home, 1_700_000_000+n, len(text)), text, 0o644))
	}
	if messages > 0 {
		time.Sleep(dovecotSettles)
		s.wantMessages(t, c, messages)
		fetchLast(t, c, messages, messages, &imap.FetchOptions{Envelope: true, RFC822Size: true})
	}
	return user, c
}

// wantMessages selects the inbox.
func (s *daySite) wantMessages(t *testing.T, c *imapclient.Client, want int) {
	t.Helper()
	if got := selectBox(t, c, "INBOX"); got != want {
		t.Fatalf("the inbox has %d messages, want %d", got, want)
	}
}

func (s *daySite) open(t *testing.T, host int, user string, messages int) *imapclient.Client {
	c := s.dovecots[host].login(t, user, nil)
	s.wantMessages(t, c, messages)
	return c
}

func (s *daySite) dialLMTP(t *testing.T) *transfer {
	lmtp, err := dialTransfer(address(s.dovecots[0].lmtp), "LHLO")
	ok(t, "LHLO", err)
	t.Cleanup(func() { _ = lmtp.Close() })
	return lmtp
}

// repeatEvery calls fn in the background until stop, which logs how often it has run.
func repeatEvery(t *testing.T, interval time.Duration, fn func() error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		var times []float64
		began := time.Now()
		for tick := time.Tick(interval); ctx.Err() == nil; <-tick {
			start := time.Now()
			if err := fn(); err != nil {
				t.Errorf("the other host: %v", err)
				return
			}
			times = append(times, millis(time.Since(start)))
		}
		if len(times) > 0 {
			t.Logf("the other host read %d times in %.1f s; median %.0f ms, longest %.0f", len(times), time.Since(began).Seconds(), median(times), slices.Max(times))
		}
	})
	return func() { cancel(); running.Wait() }
}

// flagEach sets a flag on some messages, with one command for each.
func flagEach(t *testing.T, c *imapclient.Client, first, last int) {
	for n := first; n <= last; n++ {
		if err := storeFlags(c, imap.SeqSetNum(uint32(n)), imap.StoreFlagsAdd, imap.FlagFlagged); err != nil {
			t.Errorf("STORE: %v", err)
			return
		}
	}
}

func wantFlagged(t *testing.T, c *imapclient.Client, want int) {
	ok(t, "NOOP", c.Noop().Wait())
	if got := len(search(t, c, &imap.SearchCriteria{Flag: []imap.Flag{imap.FlagFlagged}})); got != want {
		t.Errorf("%d messages are flagged, want %d", got, want)
	}
}

func (s *daySite) changeFlags(t *testing.T, polled bool) dayWork {
	user, c := s.newAccount(t, 0, smallFolder)
	reader := c
	if polled {
		reader = s.open(t, 1, user, smallFolder)
	}
	return func() int {
		stop := func() {}
		if polled {
			stop = repeatEvery(t, pollInterval, func() error { return reader.Noop().Wait() })
		}
		flagEach(t, c, 1, smallFolder)
		stop()
		wantFlagged(t, reader, smallFolder)
		return smallFolder
	}
}

// changeFlagsBesideDistant pauses between its commands, so that they meet many polls.
func (s *daySite) changeFlagsBesideDistant(t *testing.T) dayWork {
	const changes = 20
	user, c := s.newAccount(t, 1, smallFolder)
	reader := s.open(t, 0, user, smallFolder)
	return func() int {
		s.line.SetRoundTrip(*roundTrip)
		stop := repeatEvery(t, pollInterval, func() error { return reader.Noop().Wait() })
		for n := range changes {
			time.Sleep(pollInterval / 2)
			flagEach(t, c, n+1, n+1)
		}
		stop()
		s.line.SetRoundTrip(0)
		wantFlagged(t, reader, changes)
		return changes
	}
}

func (s *daySite) changeFlagsOnBoth(t *testing.T) dayWork {
	const each = smallFolder / 4
	user, c := s.newAccount(t, 0, smallFolder)
	other := s.open(t, 1, user, smallFolder)
	return func() int {
		var second sync.WaitGroup
		second.Go(func() { flagEach(t, other, each+1, 2*each) })
		flagEach(t, c, 1, each)
		second.Wait()
		wantFlagged(t, c, 2*each)
		return 2 * each
	}
}

func (s *daySite) deliverAndRead(t *testing.T) dayWork {
	const messages = 20
	user, c := s.newAccount(t, 1, smallFolder)
	lmtp := s.dialLMTP(t)
	return func() int {
		for n := range messages {
			ok(t, "LMTP", lmtp.send(sender(n), user, hexMessage(n)))
			ok(t, "NOOP", c.Noop().Wait())
			fetchLast(t, c, smallFolder+n+1, 1, &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}})
		}
		return messages
	}
}

// restoreBesideLister runs at a distance, so its time is a number of round trips.
func (s *daySite) restoreBesideLister(t *testing.T) dayWork {
	user, c := s.newAccount(t, 0, smallFolder)
	ok(t, "LOGOUT", c.Logout().Wait())
	host, account, work := coldHostNames[0], fmt.Sprint("example.org/u", s.accounts), t.TempDir()
	home, keys := filepath.Join(s.sites[0].mail, account), work+"/keys"
	mkdir(t, work+"/backups", 0, 0o700)
	s.cluster.Run(host, "key", "create", "--key-file", keys)
	s.cluster.Run(host, "backup", "--to", work+"/backups", "--key-file", keys, "--work-dir", work+"/job")
	must(t, 0, "find", home+"/Maildir/cur", "-type", "f", "-delete")
	ok(t, "LOGOUT", s.open(t, 0, user, 0).Logout().Wait())
	list := func() ([]os.DirEntry, error) {
		return os.ReadDir(filepath.Join(s.sites[1].mail, account, "Maildir/cur"))
	}
	return func() int {
		stop := repeatEvery(t, time.Second, func() error { _, err := list(); return err })
		s.line.SetRoundTrip(*roundTrip)
		began := time.Now()
		s.cluster.Run(host, "restore", "--from", work+"/backups", "--key-file", keys, "--dovecot-conf", "/dev/null", home)
		t.Logf("%.0f round trips", time.Since(began).Seconds()/roundTrip.Seconds())
		s.line.SetRoundTrip(0)
		stop()
		if names, err := list(); len(names) != smallFolder {
			t.Errorf("the other host lists %d messages, want %d: %v", len(names), smallFolder, err)
		}
		return 1
	}
}

func (s *daySite) deliverWarm(t *testing.T) dayWork {
	const messages = 40
	user, c := s.newAccount(t, 0, 0)
	lmtp := s.dialLMTP(t)
	deliver := func(first, count int) {
		for n := range count {
			ok(t, "LMTP", lmtp.send(sender(first+n), user, hexMessage(first+n)))
		}
	}
	deliver(0, 2)
	t.Cleanup(func() { s.wantMessages(t, c, 2+messages) })
	return func() int { deliver(2, messages); return messages }
}

func (s *daySite) coldStatus(t *testing.T) dayWork {
	const folders = 50
	user, c := s.newAccount(t, 1, 1)
	status := func(c *imapclient.Client) {
		for n := range folders {
			data, err := c.Status(fmt.Sprint("Folder", n), &imap.StatusOptions{NumMessages: true, NumUnseen: true}).Wait()
			ok(t, "STATUS", err)
			if *data.NumMessages != 1 {
				t.Fatalf("folder %d has %d messages, want 1", n, *data.NumMessages)
			}
		}
	}
	for n := range folders {
		ok(t, "CREATE", c.Create(fmt.Sprint("Folder", n), nil).Wait())
		_, err := c.Copy(imap.SeqSetNum(1), fmt.Sprint("Folder", n)).Wait()
		ok(t, "COPY", err)
	}
	for range 2 { // until the index of folders has their final times
		time.Sleep(dovecotSettles)
		status(c)
	}
	ok(t, "LOGOUT", c.Logout().Wait())
	c = s.dovecots[0].login(t, user, nil)
	return func() int { status(c); return 1 }
}

func (s *daySite) deliverToList(t *testing.T) dayWork {
	const recipients = 20
	var users []string
	lmtp := s.dialLMTP(t)
	for n := range recipients {
		user, c := s.newAccount(t, 0, 0)
		ok(t, "LMTP", lmtp.send(sender(n), user, hexMessage(n)))
		users = append(users, user)
		t.Cleanup(func() { s.wantMessages(t, c, 2) })
	}
	text := []byte("Subject: minutes\r\n\r\n")
	for line := range slices.Chunk(harness.Incompressible(byte(s.accounts), 3_650_000), 57) {
		text = append(base64.StdEncoding.AppendEncode(text, line), "\r\n"...)
	}
	return func() int {
		ok(t, "LMTP", lmtp.transmit(sender(0), users, text))
		for _, user := range users {
			_, _, err := lmtp.ReadResponse(250)
			ok(t, "delivering to "+user, err)
		}
		return recipients
	}
}

// coldFolder returns a session on a host that has never used its account.
func (s *daySite) coldFolder(t *testing.T) *imapclient.Client {
	user, c := s.newAccount(t, 1, largeFolder)
	ok(t, "LOGOUT", c.Logout().Wait())
	return s.dovecots[0].login(t, user, nil)
}

func (s *daySite) coldSearch(t *testing.T) dayWork {
	c := s.coldFolder(t)
	return func() int {
		s.wantMessages(t, c, largeFolder)
		if found := search(t, c, &imap.SearchCriteria{Body: []string{"no message has these words"}}); len(found) > 0 {
			t.Errorf("SEARCH finds %v", found)
		}
		return largeFolder
	}
}

func (s *daySite) coldDownload(t *testing.T) dayWork {
	c := s.coldFolder(t)
	return func() int {
		s.wantMessages(t, c, largeFolder)
		fetchLast(t, c, largeFolder, largeFolder, &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}})
		return largeFolder
	}
}

func (s *daySite) expunge(t *testing.T) dayWork {
	_, c := s.newAccount(t, 0, largeFolder)
	ok(t, "STORE", storeFlags(c, imap.SeqSet{{Start: 1, Stop: largeFolder}}, imap.StoreFlagsAdd, imap.FlagDeleted))
	return func() int {
		ok(t, "EXPUNGE", c.Expunge().Close())
		s.wantMessages(t, c, 0)
		return largeFolder
	}
}
