package outside

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

// incompressible returns a body that stays as large in its copy.
func incompressible(seed byte, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // never fails
	return b
}

func TestCopiesAndFailingProvider(t *testing.T) {
	harness.Long(t)
	settings, _ := provider.Pillarbox(t)
	p := newProvider(t, settings["endpoint"])
	through := maps.Clone(settings)
	through["endpoint"] = p.URL
	h := newHost(t, "s3", through, "--backlog", "4MiB")
	h.run("pool", "migrate", "--data", h.node.Data, "/", "data")
	dir, mail := h.maildir(secret), map[string][]byte{}
	h.shipped()

	p.set(1, silent)
	for i := byte(0); ; i++ {
		name, data := fmt.Sprint("m", i), incompressible(i, 500_000)
		err := h.deliver(dir, name, data)
		if errors.Is(err, unix.ENOSPC) && i >= 4 {
			break
		}
		if mail[name] = data; err != nil || i > 12 {
			t.Fatalf("delivery %d to a backlog of 4 MiB: %v", i, err)
		}
	}
	p.set(0, none)
	h.shipped()
	h.node.Term()

	h.node = harness.Start(t, harness.Options{Data: h.node.Data, Args: append(h.args, "--durability", "remote")})
	dir = h.maildir(secret)
	p.max.Store(1 << 20)
	if err := h.deliver(dir, "rejected", incompressible(100, 2<<20)); err == nil {
		t.Error("a delivery whose body the provider rejects was acknowledged")
	}
	mail["next"] = incompressible(101, 200_000)
	harness.Eventually(t, "the next delivery succeeds", func() bool { return h.deliver(dir, "next", mail["next"]) == nil })
	h.burn()
	h.holds(filepath.Join(h.maildir(secret), "new"), mail)
}
