//go:build scale

package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestBenchStandby measures the lag under Dovecot's LMTP load, both kinds of promotion, and
// the bytes that cross the link in a failback.
func TestBenchStandby(t *testing.T) {
	const accounts, loadTime = 16, time.Minute
	s := startSites(t, newBase(t), newBase(t))
	a, b := s.sites["a"], s.sites["b"]
	primary := &site{base: newBase(t), mail: s.mail["a"]}
	ok(t, "chmod", os.Chmod(primary.mail, 0o755))
	set := loadMail(t, 0)
	for i := 0; i < len(set); i += 10 {
		set[i].Raw = slices.Concat(set[i].Raw, []byte("\n"+strings.Repeat("large enough for the data pool\n", 3000)))
	}
	s.replicate()
	d, stop := startDovecot(t, primary), make(chan struct{})
	var load, probes sync.WaitGroup
	var senders []*sending
	for i := range accounts {
		primary.account(t, "example.org", fmt.Sprint("u", i), vmailID)
		sender := &sending{port: d.lmtp, hello: "LHLO", to: fmt.Sprintf("u%d@example.org", i), set: set, pause: 300 * time.Millisecond}
		senders = append(senders, sender)
		load.Go(func() {
			if err := sender.run(stop); err != nil {
				t.Error(err)
			}
		})
	}
	lags := make([]time.Duration, loadTime/(200*time.Millisecond))
	began := time.Now()
	for i := range lags { // a file in a busy account, from its sync until the standby's mount shows it
		name := fmt.Sprintf("/example.org/u%d/probe%d", i%accounts, i)
		f, err := os.Create(primary.mail + name)
		ok(t, "a probe", errors.Join(err, f.Sync(), f.Close()))
		synced := time.Now()
		probes.Go(func() {
			for !exists(s.mail["b"]+name) && time.Since(synced) < harness.Timeout {
				time.Sleep(50 * time.Millisecond)
			}
			lags[i] = time.Since(synced)
		})
		time.Sleep(200 * time.Millisecond)
	}
	close(stop)
	load.Wait()
	sent, elapsed := int64(0), time.Since(began)
	for _, sender := range senders {
		sent += sender.sent.Load()
	}
	probes.Wait()
	slices.Sort(lags)
	t.Logf("%d deliveries, %.0f per second: lag %v at the median, %v at the 99th percentile", sent, float64(sent)/elapsed.Seconds(), lags[len(lags)/2], lags[len(lags)*99/100])

	timed := func(what string, fn func()) {
		began, before := time.Now(), linkBytes(t, a.Net.Host("b"))
		fn()
		t.Logf("%s: %v, %d KiB over the link, after %d KiB so far", what, time.Since(began), (linkBytes(t, a.Net.Host("b"))-before)>>10, before>>10)
	}
	timed("planned switch", func() { s.switchTo("a", "b") })
	s.awaitCurrent("b")
	s.switchTo("b", "a")
	s.awaitCurrent("b")
	a.Net.Part("b")
	timed("promotion after a disaster", func() { s.run("b", "promote") })
	a.Net.Heal()
	a.AwaitHealth("a", "SITE_SUPERSEDED")
	s.run("a", append([]string{"rejoin", "--peer", b.Admin}, s.keys...)...)
	timed("failback without changes", func() { s.awaitCurrent("b") })
}

// linkBytes returns what a host has received and sent.
func linkBytes(t *testing.T, h *harness.Host) int {
	out, err := h.Command("cat", "/proc/net/dev").Output()
	ok(t, "reading the link's counters", err)
	_, row, _ := strings.Cut(string(out), "eth0:")
	received, err1 := strconv.Atoi(strings.Fields(row)[0])
	sent, err2 := strconv.Atoi(strings.Fields(row)[8])
	ok(t, "parsing the link's counters", errors.Join(err1, err2))
	return received + sent
}
