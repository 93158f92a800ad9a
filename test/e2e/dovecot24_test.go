package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/test/harness"
)

// dovecot24Root holds Debian 13's Dovecot; `test/install.sh dovecot24` unpacks it.
const dovecot24Root = "/var/cache/pillarbox-test/dovecot24"

// enterDovecot24 runs a command in the root $1, with this host's users and the directory $2.
// Its /run is in that directory, so that Dovecot can keep its default base_dir.
const enterDovecot24 = `root=$1 dir=$2; shift 2
mount -t tmpfs -o mode=755 tmpfs "$root/$(echo "$dir" | cut -d/ -f2)"
mkdir -p "$root$dir" "$dir/run24"
mount --bind "$dir/run24" "$root/run"
for d in /etc /dev /proc "$dir"; do mount --rbind "$d" "$root$d"; done
exec chroot "$root" "$@"`

func needDovecot24(t *testing.T) {
	t.Helper()
	if !exists(dovecot24Root + "/.done") {
		t.Fatal("Dovecot 2.4 is missing; run `test/install.sh dovecot24`")
	}
}

func startDovecot24(t *testing.T, s *site) *dovecot {
	t.Helper()
	needDovecot24(t)
	base := s.base + "/dovecot"
	d := &dovecot{imap: freePort(t), lmtp: freePort(t), conf: base + "/dovecot.conf", log: base + "/log"}
	mkdir(t, base, 0, 0o755)
	write(t, d.conf, s.sample(t, "`/etc/dovecot/dovecot.conf`, version 2.4")+s.dovecotSettings+fmt.Sprintf(`
state_dir = %[1]s/state
log_path = %[2]s
mail_temp_dir = /dev/shm
ssl = no
auth_allow_cleartext = yes
passdb static {
  password = %[3]s
}
protocols = imap lmtp
listen = 127.0.0.1
service imap-login {
  inet_listener imap {
    port = %[4]d
  }
}
service lmtp {
  inet_listener lmtp {
    port = %[5]d
  }
}
`, base, d.log, dovecotPassword, d.imap, d.lmtp), 0o644)
	dovecot := []string{"unshare", "--mount", "sh", "-ec", enterDovecot24, "sh", dovecot24Root, s.base, "/usr/sbin/dovecot"}
	if version := must(t, 0, append(dovecot, "--version")...); !strings.HasPrefix(version, "2.4.") {
		t.Fatalf("Dovecot has version %s", version)
	}
	server := start(t, s, "dovecot-server", nil, append(dovecot, "-F", "-c", d.conf)...)
	server.Await("Dovecot starts", func() bool { return exists(d.log) })
	t.Cleanup(func() { d.checkLog(t) })
	waitPort(t, d.imap)
	waitPort(t, d.lmtp)
	return d
}

// TestDovecot24 delivers, reads and expunges real mail with the manual's configuration.
func TestDovecot24(t *testing.T) {
	harness.Long(t)
	t.Run("single-node", func(t *testing.T) { mailThroughDovecot24(t, newSite(t)) })
	t.Run("cluster", func(t *testing.T) { mailThroughDovecot24(t, newHosts(t, 1)[0]) })
}

func mailThroughDovecot24(t *testing.T, s *site) {
	const user = "alice@example.org"
	set, home := loadMail(t, 100), s.account(t, "example.org", "alice", vmailID)
	d := startDovecot24(t, s)
	inject(t, d.lmtp, "LHLO", 2, set, func(int) string { return user })
	byFile, byIMAP := newCheck(set), newCheck(set)
	byFile.maildirs(t, home+"/Maildir")
	byFile.complete(t, 1)
	c := d.login(t, user, nil)
	selectBox(t, c, "INBOX")
	byIMAP.fetchAll(t, c)
	byIMAP.complete(t, 1)
	ok(t, "STORE", storeFlags(c, imap.SeqSetNum(1, 2), imap.StoreFlagsAdd, imap.FlagDeleted))
	ok(t, "EXPUNGE", c.Expunge().Close())
	if n := selectBox(t, c, "INBOX"); n != len(set)-2 {
		t.Errorf("%d messages after the expunge, want %d", n, len(set)-2)
	}
	ok(t, "LOGOUT", c.Logout().Wait())
}
