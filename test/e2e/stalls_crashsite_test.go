package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/wait"
	"pillarbox/test/harness"
)

// crashFormats are Dovecot's mailbox formats. The accounts of each are in the domain FORMAT.test.
var crashFormats = []string{"maildir", "mdbox", "sdbox"}

// startOneMachine starts a site whose only server, s1, has a store and Dovecot.
func startOneMachine(t *testing.T, startStore func(*grownSite)) *grownSite {
	g := newEmptySite(t.Context(), t, grownOptions{directLinks: true})
	g.keys = nil
	startStore(g)
	s := g.servers["s1"]
	ok(t, "chmod of the mount", os.Chmod(s.mail, 0o755))
	s.dovecotHost, s.dovecotSettings = s.name, "postmaster_address = postmaster@example.org"
	s.dovecot = startDovecot(t, s.site)
	g.add("dovecot."+s.name, s, s.dovecot.master)
	return g
}

// crashHost is a mail host whose mount is killed.
type crashHost struct {
	*grownServer
	fuse      *siteDaemon
	virtual   *postfix
	freshLMTP int // a port at which each connection gets a new process
}

// newCrashHost restarts a server's Dovecot with the accounts and the second LMTP service.
func newCrashHost(g *grownSite, s *grownServer) *crashHost {
	h := &crashHost{grownServer: s, fuse: g.find("mount." + s.name), virtual: startVirtualPostfix(g, s), freshLMTP: freePort(g.t)}
	domains := fmt.Sprintf("maildir.test::%d:%[1]d::::userdb_mail=maildir:~/Maildir\n", vmailID)
	for _, format := range crashFormats[1:] {
		domains += fmt.Sprintf("%s.test::%d:%[2]d::::userdb_mail=%[1]s:~/%[1]s\n", format, vmailID)
	}
	settings, err := os.ReadFile(s.dovecot.conf)
	ok(g.t, "reading Dovecot's settings", err)
	g.stop("dovecot." + s.name)
	write(g.t, s.dovecot.conf, fmt.Sprintf(`
userdb {
  driver = passwd-file
  args = username_format=%%d %s
  override_fields = home=%s/%%d/%%n
}
%s
service fresh-lmtp {
  executable = lmtp
  protocol = lmtp
  client_limit = 1
  service_count = 1
  inet_listener {
    address = 127.0.0.1
    port = %d
  }
}
`, write(g.t, s.base+"/domains", domains, 0o644), s.mail, settings, h.freshLMTP), 0o644)
	g.start("dovecot." + s.name)
	s.awaitServer(g.t, h.freshLMTP)
	return h
}

// crash kills a process of the mount, and returns when the mount serves again.
func (r *crashRound) crash() {
	h := r.crashing
	victim, reloaded := h.fuse.WorkerPid(), make(chan struct{})
	if r.plan.reload == noReload {
		close(reloaded)
	} else {
		victim = r.startReload(victim, reloaded)
	}
	if r.plan.supervisor {
		victim = h.fuse.Pid()
	}
	master := r.g.find("dovecot." + h.name)
	r.oldProcesses = master.Children()
	r.killing.Store(true)
	r.crashed.began = time.Now()
	err := syscall.Kill(victim, syscall.SIGKILL)
	r.crashed.ended = time.Now()
	close(r.killed)
	r.oldProcesses = append(r.oldProcesses, master.Children()...)
	ok(r.t, "killing the mount's process", err)
	r.journal.Printf("process %d is killed; Dovecot has the processes %v", victim, r.oldProcesses)
	r.count("crashes", 1)
	if r.plan.supervisor {
		<-h.fuse.Done()
		time.Sleep(r.plan.down)
		r.g.start(h.fuse.id)
		if !strings.Contains(h.fuse.Log(), "ended the Dovecot sessions") {
			r.violated(failedCall, "the new mount has left the sessions on the dead one")
		}
		r.crashed.ended = time.Now() // on a dead mount, Dovecot responds OK to a STORE or EXPUNGE that it cannot write
	} else {
		h.fuse.Await("a new worker serves", func() bool { return !slices.Contains(h.fuse.Children(), victim) && harness.Mounted(h.mail) })
	}
	harness.Eventually(r.t, "the reload ends", func() bool { return wait.Closed(reloaded) })
	r.journal.Print("the mount serves again")
}

// startReload returns the oldest worker at the planned stage of a reload. It closes done when the reload has ended.
func (r *crashRound) startReload(old int, done chan<- struct{}) (worker int) {
	h := r.crashing
	reload := harness.Daemon(r.t, h.net.Command(r.g.Program, "reload", h.mail))
	go func() {
		<-reload.Done()
		r.journal.Printf("the reload has ended: %q", reload.Log())
		close(done)
	}()
	reached := func(workers []int) bool {
		hasNew := slices.ContainsFunc(workers, func(pid int) bool { return pid != old })
		return hasNew && (r.plan.reload == twoWorkers || !slices.Contains(workers, old))
	}
	for !reached(h.fuse.Workers()) {
		if reload.Exited() && !reached(h.fuse.Workers()) {
			r.t.Fatalf("%v: the reload has failed: %s", r.plan, reload.Log())
		}
		time.Sleep(2 * time.Millisecond)
	}
	time.Sleep(r.plan.delay)
	if !reload.Exited() {
		r.count("crashes during a reload", 1)
	}
	if workers := h.fuse.Workers(); !slices.Contains(workers, old) {
		return h.fuse.WorkerPid()
	}
	return old
}

var (
	signalLine = regexp.MustCompile(`child (\d+) killed with signal (\d+)`)
	repairLine = regexp.MustCompile(`(?i)corrupted|rebuilding index`)
)

// checkLogs looks for bounces and crashed processes. Only the mount sends SIGKILL.
func (r *crashRound) checkLogs() {
	for _, h := range r.hosts {
		logs := []string{h.dovecot.log, h.virtual.log}
		if h.postfix != nil {
			logs = append(logs, h.postfix.log)
		}
		for _, path := range logs {
			for _, line := range r.logRead.newLines(r.t, path) {
				r.checkLogLine(h, line)
			}
		}
	}
}

func (r *crashRound) checkLogLine(h *crashHost, line string) {
	r.dboxLog.add(r.t, line)
	death := signalLine.FindStringSubmatch(line)
	switch {
	case strings.Contains(line, "status=bounced"):
		r.violated(bouncedMail, "%s logs %s", h.name, line)
	case death != nil:
		pid, _ := strconv.Atoi(death[1]) // both are digits
		number, _ := strconv.Atoi(death[2])
		signal, age := syscall.Signal(number), "later"
		if h != r.crashing {
			age = "another host's"
		} else if slices.Contains(r.oldProcesses, pid) {
			age = "earlier"
		}
		r.count(fmt.Sprintf("%s processes ended by %s", age, unix.SignalName(signal)), 1)
		if age != "earlier" && signal != syscall.SIGKILL {
			r.violated(crashedProcess, "%s logs %s", h.name, line)
		}
	case repairLine.MatchString(line):
		r.count("index repairs", 1)
		if rebuild := mdboxRebuildLine.FindStringSubmatch(line); rebuild != nil {
			r.count("mdbox rebuilds", 1)
			r.mdboxRebuilds = append(r.mdboxRebuilds, accountEvent{rebuild[1], loggedAt(r.t, line)})
		}
		if sdboxRebuildLine.MatchString(line) {
			r.count("sdbox rebuilds", 1)
		}
	}
}
