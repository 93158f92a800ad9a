package deploy

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

const tokenPattern = `pbx1\.[A-Za-z0-9_-]{100}`

// watchProcesses samples all command lines and environments. The returned function
// ends that, and fails the test if one held a token.
func watchProcesses(t *testing.T) (finish func()) {
	token, stop, done := regexp.MustCompile(tokenPattern), make(chan struct{}), make(chan struct{})
	var leak string
	var sawDaemon bool
	go func() {
		defer close(done)
		for {
			processes, _ := filepath.Glob("/proc/[0-9]*")
			for _, dir := range processes {
				// Other tests pass tokens as arguments. The processes of test hosts have another root.
				if _, err := os.Stat(dir + "/root" + sudoersFile); err != nil {
					continue
				}
				args, _ := os.ReadFile(dir + "/cmdline") // the process may have exited
				env, _ := os.ReadFile(dir + "/environ")
				sawDaemon = sawDaemon || bytes.Contains(args, []byte("pillarbox\x00osd\x00--settings"))
				if token.Match(args) || token.Match(env) {
					leak = string(args)
				}
			}
			select {
			case <-stop:
				return
			case <-t.Context().Done():
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	return func() {
		t.Helper()
		close(stop)
		<-done
		if leak != "" || !sawDaemon {
			t.Fatalf("process with a token: %q; an OSD was seen: %v", leak, sawDaemon)
		}
	}
}

// checkLogs fails the test if a token or one of the secrets is in Ansible's output, in a
// host's journal or syslog, or in a file where Ansible or the playbook could leave it.
func (s *site) checkLogs(output string, secrets ...string) {
	s.t.Helper()
	pattern := tokenPattern
	for _, secret := range secrets {
		pattern += "|" + regexp.QuoteMeta(secret)
	}
	secret := regexp.MustCompile(pattern)
	if found := secret.FindString(output); found != "" || !strings.Contains(output, "SSH: EXEC") {
		s.t.Fatalf("the output of Ansible holds %q, or is not verbose", found)
	}
	for name, h := range s.hosts {
		for _, source := range []string{"journalctl --output export", "cat /var/log/syslog /var/log/auth.log"} {
			log := h.run(source)
			if found := secret.FindString(log); found != "" || !strings.Contains(log, "Invoked with") {
				s.t.Fatalf("%s: %s shows %q, or lacks the tasks of Ansible", name, source, found)
			}
		}
		h.expect("grep -rlE '"+pattern+"' /run /tmp /var/tmp /var/log /root /home /etc/pillarbox -D skip || [ $? = 1 ]", "")
	}
}
