package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"pillarbox/cachefs/mailstore"
	"pillarbox/test/harness"
)

// TestLibraryDelivery delivers with the client library while Dovecot serves the
// account from a mount.
func TestLibraryDelivery(t *testing.T) {
	const user, maildir = "user@library.test", "library.test/user/Maildir"
	set := make([]string, harness.Scale(10, 50))
	for i := range set {
		set[i] = fmt.Sprintf("Subject: %d\n\n%s", i, strings.Repeat("A line of text.\n", i*i*100))
	}
	c := newCluster(t)
	host := c.hosts(1)[0]
	conf := t.TempDir() + "/conf"
	c.Join("app", conf)
	store, err := mailstore.Connect(t.Context(), conf, nil)
	ok(t, "connect", err)
	defer func() { ok(t, "close", store.Close()) }()
	ok(t, "create the account", store.MkdirAll(t.Context(), "library.test/user", &mailstore.MkdirOptions{Owner: &mailstore.Owner{UID: vmailID, GID: vmailID}}))
	deliver := func(i int, folder string) {
		_, err := store.Deliver(t.Context(), maildir, strings.NewReader(set[i]), &mailstore.DeliverOptions{Folder: folder})
		ok(t, "deliver", err)
	}
	deliver(0, "Lists.go")

	d := startDovecot(t, host)
	waiting := &idler{user: user, heard: make(chan heard, 10*len(set))}
	endIdle := waiting.idle(t, d)
	for i := 1; i < len(set); i++ {
		deliver(i, "")
		hear(t, waiting.heard, func(h heard) bool { return h.messages == uint32(i) })
	}
	endIdle()

	client := d.login(t, user, nil)
	for box, want := range map[string][]string{"Lists.go": set[:1], "INBOX": set[1:]} {
		selectBox(t, client, box)
		got, err := client.Fetch(all(), &imap.FetchOptions{BodySection: []*imap.FetchItemBodySection{whole}}).Collect()
		ok(t, "FETCH", err)
		if len(got) != len(want) {
			t.Fatalf("%s has %d messages, want %d", box, len(got), len(want))
		}
		for i, m := range got {
			if string(fromWire(m.FindBodySection(whole))) != want[i] {
				t.Errorf("message %d of %s differs", i+1, box)
			}
		}
	}
	d.checkLog(t)
}
