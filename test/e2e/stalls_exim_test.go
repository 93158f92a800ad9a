package e2e

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// ldaExim is an Exim without a daemon, which pipes mail to dovecot-lda and discards bounces.
type ldaExim struct {
	server    *grownServer
	conf, log string
}

func newLDAExim(t *testing.T, s *grownServer) *ldaExim {
	base, user := s.base+"/exim", id(t, "-u", "Debian-exim")
	mkdir(t, base, user, 0o755)
	e := &ldaExim{server: s, conf: base + "/exim.conf", log: write(t, base+"/main.log", "", 0o666)}
	name, _, _ := strings.Cut(ldaUser, "@")
	transport := strings.Replace(s.sample(t, "transport for `dovecot-lda`"), "/dovecot-lda", "/dovecot-lda -e -c "+s.dovecot.conf, 1)
	write(t, e.conf, fmt.Sprintf(`
exim_path = %[1]s
spool_directory = %[2]s/spool
log_file_path = %[2]s/%%s.log
log_selector = +millisec +sender_on_delivery
primary_hostname = mx.test
keep_environment =
tls_advertise_hosts =

begin routers
mailbox:
  driver = accept
  domains = example.org
  local_parts = %[4]s
  transport = dovecot_lda
bounces:
  driver = redirect
  data = :blackhole:

begin transports
%[3]s
  environment = DOVECOT_HOSTNAME=%[5]s : DOVECOT_HOSTDOMAIN=%[5]s.test
  log_output

begin retry
* * F,1h,1s
`, eximBinary, base, transport, name, s.name), 0o644)
	return e
}

func (e *ldaExim) run(input []byte, args ...string) (string, error) {
	cmd := e.server.net.Command(append([]string{eximBinary, "-C", e.conf}, args...)...)
	cmd.Dir, cmd.Stdin = "/", bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("exim %v: %w: %s", args, err, out)
	}
	return string(bytes.TrimSpace(out)), nil
}

// submit queues a letter with unchanged headers, and waits for the first attempt to deliver it.
func (e *ldaExim) submit(m letter) error {
	_, err := e.run(fromWire(m.wire()), "-G", "-odq", "-oi", "-f", sender(m.number), ldaUser)
	if err == nil { // Exim is not set-uid here, so only a new process can deliver as vmail
		_, err = e.run(nil, "-qff")
	}
	return err
}

// flush tries all queued mail again, and reports whether the queue is then empty.
func (e *ldaExim) flush(t *testing.T) bool {
	_, err := e.run(nil, "-qff")
	ok(t, "running Exim's queue", err)
	count, err := e.run(nil, "-bpc")
	ok(t, "counting Exim's queue", err)
	return count == "0"
}
