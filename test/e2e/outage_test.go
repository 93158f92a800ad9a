package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

// nodeSite is a site whose mount the test stops and starts.
func nodeSite(t *testing.T, o harness.Options) (*site, *harness.Node) {
	s := &site{base: newBase(t)}
	s.mail = s.base + "/mail"
	mkdir(t, s.mail, 0, 0o755)
	o.Mount = s.mail
	return s, harness.Start(t, o)
}

// inBothModes runs a test on a single node and, in the full tier, on a cluster.
func inBothModes(t *testing.T, test func(t *testing.T, o harness.Options)) {
	t.Run("single", func(t *testing.T) { test(t, harness.Options{}) })
	t.Run("cluster", func(t *testing.T) {
		harness.Long(t)
		test(t, harness.Options{Conf: harness.StartCluster(t).Conf})
	})
}

func TestOutageUnmounted(t *testing.T) {
	inBothModes(t, func(t *testing.T, o harness.Options) {
		s, n := nodeSite(t, o)
		a := startAgents(t, s)
		n.Term()
		a.deferUntil(n.Restart)
	})
}

func TestOutageImmutableMountPoint(t *testing.T) {
	harness.Long(t)
	s, n := nodeSite(t, harness.Options{})
	a := startAgents(t, s)
	n.Term()
	must(t, 0, "chattr", "+i", s.mail)
	defer func() {
		n.Unmount()
		must(t, 0, "chattr", "-i", s.mail)
	}()
	a.deferUntil(n.Restart)
}

// TestOutageStopUnderLoad stops the mount while Postfix has messages in flight.
func TestOutageStopUnderLoad(t *testing.T) {
	inBothModes(t, func(t *testing.T, o harness.Options) {
		s, n := nodeSite(t, o)
		dir := s.account(t, "example.org", "alice", vmailID) + "/Maildir"
		p, set := startPostfix(t, s, []string{"alice"}), loadMail(t, harness.Scale(150, harness.Soak(200, 600)))
		var sending sync.WaitGroup
		defer sending.Wait()
		sending.Go(func() { inject(t, p.port, "EHLO", 8, set, func(int) string { return "alice@example.org" }) })
		harness.Eventually(t, "deliveries have begun", func() bool {
			delivered, _ := os.ReadDir(dir + "/new")
			return len(delivered) > 0
		})
		n.Term()
		n.Restart()
		sending.Wait()
		p.delivered(t)
		c := newCheck(set)
		c.maildirs(t, dir)
		c.complete(t, 1)
		cleanLog(t, p.log, nil, "status=bounced")
	})
}

// TestOutageProviderDown covers the set-ups in which a delivery waits for the provider.
func TestOutageProviderDown(t *testing.T) {
	harness.Long(t)
	inBothModes(t, func(t *testing.T, o harness.Options) {
		settings, gone := leaving(t)
		settings["type"] = "s3"
		text, err := json.Marshal(settings)
		ok(t, "encoding the settings", err)
		pool, keys := write(t, t.TempDir()+"/pool.json", string(text), 0o600), t.TempDir()+"/keys"
		harness.Run(t, "key", "create", "--key-file", keys)
		o.Args = []string{"--encrypt", "--key-file", keys, "--pool", "cloud=" + pool}
		if o.Conf == "" {
			o.Args = append(o.Args, "--s3", "off", "--durability", "remote")
		} else {
			harness.Run(t, "pool", "create", "cloud", "--type", "s3", "--config", pool, "--conf", o.Conf)
			harness.Run(t, "pool", "set", "/", "cloud", "--conf", o.Conf)
		}
		s, _ := nodeSite(t, o)
		s.stockPostfix = true
		a := startAgents(t, s)
		a.mail[1].Raw = append(a.mail[1].Raw, strings.Repeat("large enough for the external pool\n", 4000)...)
		gone.Store(true)
		a.deferUntil(func() { gone.Store(false) })
	})
}

func TestOutageKilled(t *testing.T) {
	inBothModes(t, func(t *testing.T, o harness.Options) {
		s, n := nodeSite(t, o)
		a := startAgents(t, s)
		n.Kill9()
		a.deferUntil(n.Restart)
	})
}

func TestOutageNoKey(t *testing.T) { inBothModes(t, outageNoKey) }

func outageNoKey(t *testing.T, o harness.Options) {
	keys := t.TempDir() + "/keys"
	harness.Run(t, "key", "create", "--key-file", keys)
	s, n := nodeSite(t, harness.Options{Conf: o.Conf, Args: []string{"--encrypt", "--key-file", keys}})
	s.stockPostfix = true
	a := startAgents(t, s)
	n.Term()
	keyless := harness.Start(t, harness.Options{Conf: o.Conf, Data: n.Data, Mount: n.Mount})
	a.deferUntil(func() {
		// Stock Postfix must not retry while nothing is mounted.
		master := a.postfix.master
		master.kill()
		harness.Eventually(t, "Postfix has ended", func() bool { return unix.Kill(-master.Pid(), 0) != nil })
		keyless.Term()
		n.Restart()
		start(t, s, "postfix-again", []string{libraryPath()}, master.Cmd.Args...)
	})
}

func TestOutageNoQuorum(t *testing.T) {
	harness.Long(t)
	c, conf := harness.StartCluster(t), t.TempDir()+"/conf"
	c.Join("mx1", conf)
	s, _ := nodeSite(t, harness.Options{Conf: conf, Args: []string{"-o", "timeout=8s"}})
	s.stockPostfix = true
	a := startAgents(t, s)
	c.OSDs[1].Freeze()
	c.OSDs[2].Freeze()
	a.deferUntil(func() {
		c.OSDs[1].Thaw()
		c.OSDs[2].Thaw()
		c.AwaitHealthy()
	})
}

func TestOutageDiskFull(t *testing.T) {
	s := newSmallSite(t, 256<<20)
	outageDiskFull(t, s, s.base+"/disk")
}

func TestOutageClusterFull(t *testing.T) {
	harness.Long(t)
	s, disk := newSmallCluster(t)
	outageDiskFull(t, s, disk)
}

func outageDiskFull(t *testing.T, s *site, disk string) {
	s.stockPostfix = true
	a := startAgents(t, s)
	filler := fillDisk(t, s, disk, withReserve)
	for _, account := range agentAccounts { // a delegated account stores one more batch in the reserve
		awaitNoSpace(t, s.mail+"/"+account)
	}
	a.deferUntil(func() { ok(t, "freeing space", os.Remove(filler)) })
}

// TestFailedLinkLeavesNoName: a retry must not duplicate the message.
func TestFailedLinkLeavesNoName(t *testing.T) {
	harness.Long(t)
	settings, gone := leaving(t)
	a := newAway(t, "s3", settings, "--durability", "remote")
	dir := a.account(t, "example.org", "alice", vmailID)
	must(t, 0, "sync", write(t, dir+"/tmp", "message", 0o600))
	gone.Store(true)
	if err := os.Link(dir+"/tmp", dir+"/new"); !errors.Is(err, unix.EAGAIN) {
		t.Errorf("link: %v, want EAGAIN", err)
	}
	gone.Store(false)
	a.node.Term()
	a.node.Restart()
	if names := must(t, 0, "ls", dir); names != "tmp\n" {
		t.Errorf("the directory holds %q", names)
	}
}
