package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"net/textproto"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pillarbox/test/harness"
)

// TestListMailIsCopiedByMount delivers large messages to plain, encrypted and full accounts in one LMTP transaction each.
func TestListMailIsCopiedByMount(t *testing.T) {
	const size, full = 5 << 20, "full@example.org"
	h, c := startColdCluster(t)
	s, d, conf := &site{mail: c.Path("mx", "mail")}, h.dovecots[0], c.Path("mx", "client")
	homes := map[string]string{}
	var users []string
	for i, domain := range []string{"example.org", "example.org", "secret.org", "example.org", "secret.org", "example.org"} {
		user := fmt.Sprint("u", i, "@", domain)
		users, homes[user] = append(users, user), s.account(t, domain, fmt.Sprint("u", i), vmailID)
	}
	homes[full] = s.account(t, "example.org", "full", vmailID)
	c.Run("mx", "quota", "set", "--yes", homes[full], "1MiB")
	lmtp, err := dialTransfer(address(d.lmtp), "LHLO")
	ok(t, "LHLO", err)
	defer func() { _ = lmtp.Close() }()

	for n, recipients := range [][]string{append(users[:4:4], full), {users[4], users[5]}} { // the second source is encrypted
		m := letter{n + 1, size}
		before := harness.MountRequests(t, conf)
		ok(t, "LMTP", lmtp.transmit(sender(n), recipients, m.wire()))
		for _, user := range recipients {
			_, _, err := lmtp.ReadResponse(250)
			files, _ := filepath.Glob(homes[user] + "/Maildir/[nt][em][wp]/*")
			if _, refused := errors.AsType[*textproto.Error](err); user == full {
				if !refused || len(files) > 0 {
					t.Errorf("the full account has %v, and LMTP returns %v", files, err)
				}
				continue
			}
			if ok(t, "delivering to "+user, err); len(files) != 1 {
				t.Fatalf("%s has %v, want one message", user, files)
			}
		}
		t.Logf("%d FUSE requests for %d recipients", harness.MountRequests(t, conf)-before, len(recipients))
		for _, user := range recipients {
			if user != full {
				wantOwnCopy(t, c.Path("imap", "mail")+homes[user][len(s.mail):], fromWire(m.wire()))
			}
		}
	}

	c.Run("mx", "destroy-keys", "--yes", homes[users[2]])
	files, _ := filepath.Glob(homes[users[2]] + "/Maildir/new/*")
	if _, err := os.ReadFile(files[0]); !errors.Is(err, syscall.EACCES) {
		t.Errorf("reading a copy without its account's key: %v, want EACCES", err)
	}
}

// wantOwnCopy checks the only new message of an account.
func wantOwnCopy(t *testing.T, home string, text []byte) {
	t.Helper()
	files, _ := filepath.Glob(home + "/Maildir/new/*")
	if len(files) != 1 {
		t.Fatalf("%s has %v, want one message", home, files)
	}
	var st syscall.Stat_t
	got, err := os.ReadFile(files[0])
	ok(t, "reading the copy", errors.Join(err, syscall.Stat(files[0], &st)))
	if !bytes.HasSuffix(got, text) || st.Nlink != 1 || st.Uid != vmailID {
		t.Errorf("%s has %d bytes, %d links and the owner %d, or other text", files[0], len(got), st.Nlink, st.Uid)
	}
}
