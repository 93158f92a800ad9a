package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// siteDaemon is a daemon of the grown site that can be started again.
type siteDaemon struct {
	*daemon
	id       string // such as osd.0 or dovecot.s1
	server   *grownServer
	argv     []string
	logStart int // where the output of the last start begins
}

func (d *siteDaemon) kind() string {
	kind, _, _ := strings.Cut(d.id, ".")
	return kind
}

// dataDir is the directory of a monitor or an OSD.
func (d *siteDaemon) dataDir() string { return filepath.Join(d.server.base, d.id) }

// output is the log since the last start.
func (d *siteDaemon) output() string {
	log := d.Log()
	return log[min(d.logStart, len(log)):]
}

// launch starts the daemon, unless it runs. The flags apply only to this start.
func (d *siteDaemon) launch(t *testing.T, flags ...string) {
	if !d.Exited() {
		return
	}
	cmd := exec.Command(d.argv[0], slices.Concat(d.argv[1:], flags)...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = d.Cmd.Dir, d.Cmd.Env, &syscall.SysProcAttr{Setpgid: true}
	d.logStart = len(d.Log())
	d.Process, d.stopped = harness.Spawn(t, cmd, filepath.Join(d.server.base, d.name+".out")), false
}

// ready reports whether a daemon has finished its start.
func (d *siteDaemon) ready() bool {
	listens := func(port int) bool {
		conn, err := d.server.net.Dial(address(port))
		return err == nil && conn.Close() == nil
	}
	switch d.kind() {
	case "mount", "bucket":
		return harness.Mounted(d.server.mail)
	case "dovecot":
		return listens(d.server.dovecot.imap) && listens(d.server.dovecot.lmtp)
	case "postfix":
		return listens(d.server.postfix.port)
	case "osd":
		return strings.Contains(d.output(), "msg=serving")
	}
	return d.output() != "" // a monitor may have to wait for its peers
}

// siteDaemons controls daemons by name. The name of a server stands for all its daemons.
type siteDaemons struct {
	t       *testing.T
	daemons []*siteDaemon // in the order of their first start
}

func (s *siteDaemons) add(id string, server *grownServer, d *daemon) *siteDaemon {
	added := &siteDaemon{daemon: d, id: id, server: server, argv: d.Cmd.Args}
	s.daemons = append(s.daemons, added)
	return added
}

func (s *siteDaemons) lookup(names ...string) (found []*siteDaemon, _ error) {
	for _, name := range names {
		before := len(found)
		for _, d := range s.daemons {
			if d.id == name || d.server.name == name {
				found = append(found, d)
			}
		}
		if len(found) == before {
			return nil, fmt.Errorf("the site has no daemon or server %q", name)
		}
	}
	return found, nil
}

func (s *siteDaemons) findAll(names ...string) []*siteDaemon {
	found, err := s.lookup(names...)
	ok(s.t, "finding daemons", err)
	return found
}

func (s *siteDaemons) find(name string) *siteDaemon { return s.findAll(name)[0] }

// start starts the stopped daemons among these, in order, and waits for each.
func (s *siteDaemons) start(names ...string) {
	s.t.Helper()
	for _, d := range s.findAll(names...) {
		d.launch(s.t)
		d.Await(d.id+" starts", d.ready)
	}
}

// stop shuts daemons down, in reverse order.
func (s *siteDaemons) stop(names ...string) {
	s.t.Helper()
	for _, d := range slices.Backward(s.findAll(names...)) {
		if err := d.stop(s.t); err != nil && d.kind() != "postfix" { // Postfix ends by the signal
			s.t.Errorf("stopping %s: %v", d.id, err)
		}
	}
}

func (s *siteDaemons) kill(names ...string) {
	for _, d := range s.findAll(names...) {
		if !d.Exited() {
			d.kill()
		}
	}
}

// killAll begins with the mail servers, so that their logs do not end in errors of a dead mount.
func (s *siteDaemons) killAll() {
	for _, d := range slices.Backward(s.daemons) {
		s.kill(d.id)
	}
}
