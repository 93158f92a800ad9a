package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"pillarbox/test/harness"
)

// TestHibernatedIdleAcrossHosts delivers on one host to a session that hibernates on another.
// Each hibernation moves the session's inotify descriptor to another process.
func TestHibernatedIdleAcrossHosts(t *testing.T) {
	harness.Long(t)
	hosts := newHosts(t, 2)
	hosts[1].dovecotSettings = `
imap_hibernate_timeout = 5s
mailbox_idle_check_interval = 1h
service imap {
  unix_listener imap-master {
    user = $default_internal_user
  }
}
service imap-hibernate {
  unix_listener imap-hibernate {
    mode = 0666
  }
}`
	mx, imap := startDovecot(t, hosts[0]), startDovecot(t, hosts[1])
	hosts[0].account(t, "idle.test", "user", vmailID)
	session := &idler{user: "user@idle.test", heard: make(chan heard, 100)}
	// Dovecot drops an event in the last 0.5 s before it hibernates, so no delivery may come near that time.
	pauses := []time.Duration{4 * time.Second, 8 * time.Second, 0, 8 * time.Second}
	mail := loadMail(t, len(pauses)+1)
	deliver := func(i int) { inject(t, mx.lmtp, "LHLO", 1, mail[i:i+1], func(int) string { return session.user }) }
	deliver(0)
	defer session.idle(t, imap)()
	harness.Eventually(t, "the session hibernates", func() bool {
		paths, _ := filepath.Glob("/proc/[0-9]*/comm") // the pattern is valid
		for _, path := range paths {
			if name, err := os.ReadFile(path); err == nil && string(name) == "imap-hibernate\n" {
				return true
			}
		}
		return false
	})
	for i, pause := range pauses {
		time.Sleep(pause)
		deliver(i + 1)
		hear(t, session.heard, func(h heard) bool { return h.messages == uint32(i+2) })
	}
}
