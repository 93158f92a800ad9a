//go:build scale

package outside

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/test/mailset"
	"pillarbox/test/provider"
)

// TestBenchBill counts the requests and bytes that a provider charges for 1,000 messages.
func TestBenchBill(t *testing.T) {
	const messages, accounts, perSecond, sparse = 1000, 10, 50, 20
	b, locked := &bill{}, newLockedBucket(t)
	backups := poolFile(t, provider.WithQuirks(t, locked.settings, b.countBackup), "type", "s3", "allow_versioning", "true")
	locked.settings["bucket"] = "bodies"
	h := newHost(t, "s3", provider.WithQuirks(t, locked.settings, b.countPool))
	v := &vault{&host{T: t, node: h.node, config: backups}, h.access[1], map[string][]byte{}}
	corpus, err := mailset.Load()
	v.must(err)
	order, size := rand.New(rand.NewPCG(1, 1)).Perm(len(corpus)), 0
	deliver := func(n int, every time.Duration) {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for range n {
			i := len(v.mail)
			dir, data := h.maildir(fmt.Sprint("user", order[i]%accounts)), corpus[order[i]].Stored()
			if i%10 == 0 {
				data = base64.StdEncoding.AppendEncode(data, incompressible(byte(i/10), 500_000))
			}
			v.must(h.deliver(dir, fmt.Sprint(i), data))
			v.mail[filepath.Join(strings.TrimPrefix(dir, h.node.Mount), "new", fmt.Sprint(i))], size = data, size+len(data)
			<-tick.C
		}
		h.shipped()
	}
	row := func(name string, c charges, factor int64) {
		fmt.Printf("| %s | %d | %d | %d | %d | %.2f | %.2f |\n", name, factor*c.writes, factor*c.reads, factor*c.lists, factor*c.deletes, float64(factor*c.up)/1e6, float64(factor*c.down)/1e6)
	}
	backUp := func(name, budget string) (fromPool charges) {
		h.node.Term() // empties the caches
		h.node.Restart()
		h.shipped()
		b.take()
		v.backUp("--verify-budget", budget, "--retention", "30d")
		backup, bodies, _ := b.take()
		row(name, backup, 1)
		return bodies
	}
	h.shipped()
	b.take()
	deliver(messages, time.Second/perSecond)
	fmt.Printf("%d messages have %.1f MB.\n\n| Activity | PUT | GET | LIST | DELETE | MB up | MB down |\n|---|--:|--:|--:|--:|--:|--:|\n", messages, float64(size)/1e6)
	_, bodies, log := b.take()
	row("Delivery: large bodies", bodies, 1)
	row(fmt.Sprintf("Log shipping, %d messages per second", perSecond), log, 1)

	h.node.Term()
	h.node.Restart()
	h.shipped()
	b.take()
	for _, name := range []string{"Reading, not cached", "Reading again"} {
		h.same(v.mail)
		_, bodies, _ = b.take()
		row(name, bodies, 1)
	}
	row("First backup: reading the external pool", backUp("First backup, with the listing check", "0"), 1)
	backUp("Backup without changes", "0")
	backUp("Backup without changes, reading all back", "unlimited")
	locked.setRetention("GOVERNANCE", 30)
	backUp("Backup without changes, extending all locks", "0")
	deliver(messages, time.Millisecond)
	row("Nightly backup: reading the external pool", backUp("Nightly backup of 1,000 new messages", "0"), 1)

	h.shipped()
	b.take()
	deliver(sparse, 2*time.Second)
	_, _, log = b.take()
	row(fmt.Sprintf("Log shipping, a message every 2 s (from %d messages)", sparse), log, messages/sparse)
}
