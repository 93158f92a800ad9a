package outside

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

func (h *host) health() string {
	out, _ := exec.Command(harness.Binary(h), "health", "detail", "--data", h.node.Data).Output() // exits 1 unless HEALTH_OK
	return string(out)
}

func (h *host) awaitHealth(want string) {
	h.Helper()
	for expired := range harness.Poll() {
		if out := h.health(); strings.Contains(out, want) {
			return
		} else if expired {
			h.Fatalf("health never printed %q:\n%s", want, out)
		}
	}
}

func TestHealthOfForgottenFlags(t *testing.T) {
	settings, _ := provider.Pillarbox(t)
	h := newHost(t, "s3", settings)
	h.write(filepath.Join(h.maildir("alice"), "new", "m"), message(harness.Rand(t), 3000))
	h.shipped()
	h.awaitHealth("HEALTH_OK")
	h.node.Term()

	for _, c := range []struct{ args, raised, quiet []string }{
		{nil, []string{"KEY_MISSING", "POOL_NOT_SHIPPED"}, nil},
		{h.access[:2], []string{"POOL_NOT_SHIPPED"}, []string{"KEY_MISSING"}},
		{append([]string{"--ship", "off"}, h.access...), nil, []string{"KEY_MISSING", "POOL_"}},
	} {
		printed := h.run(append([]string{"mount", "--data", h.node.Data, "--s3", "off", h.node.Mount}, c.args...)...)
		health := h.health()
		h.run("umount", h.node.Mount)
		for _, code := range c.raised {
			if !strings.Contains(printed, "warning: "+code) || !strings.Contains(health, code) || strings.Contains(health, "HEALTH_OK") {
				t.Errorf("mount %v: want %s\nmount: %s\nhealth: %s", c.args, code, printed, health)
			}
		}
		for _, code := range c.quiet {
			if strings.Contains(printed+health, code) {
				t.Errorf("mount %v: want no %s\nmount: %s\nhealth: %s", c.args, code, printed, health)
			}
		}
	}
}

func TestHealthOfLostExternalBody(t *testing.T) {
	settings, _ := provider.Pillarbox(t)
	h := newHost(t, "s3", settings)
	name := filepath.Join(h.maildir("alice"), "new", "m")
	h.write(name, message(harness.Rand(t), 300_000))
	h.shipped()
	h.node.Term()
	h.node.Restart()
	for object := range h.bodies() {
		if err := h.pool.Delete(t.Context(), []string{object}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.ReadFile(name); !errors.Is(err, unix.EIO) {
		t.Fatalf("read of a lost body: %v, want EIO", err)
	}
	reported := func() {
		t.Helper()
		h.awaitHealth("ERR POOL_DAMAGED")
		h.awaitHealth("damaged file " + strings.TrimPrefix(name, h.node.Mount))
	}
	h.node.Kill9() // before any health request
	h.node.Restart()
	reported()
	h.run("reload", h.node.Mount)
	reported()

	// Verify finds the damage again after the list has become unreadable.
	h.node.Term()
	list := filepath.Join(h.node.Data, "pool-damage.json")
	if err := os.WriteFile(list, []byte("[{"), 0o600); err != nil {
		t.Fatal(err)
	}
	pool, _, _ := strings.Cut(h.access[3], "=")
	verify := exec.Command(harness.Binary(t), append(append([]string{"verify", "--data", h.node.Data}, h.access...), pool)...)
	if out, err := verify.CombinedOutput(); err == nil || !strings.Contains(string(out), "1 missing or damaged") {
		t.Fatalf("verify: %v\n%s", err, out)
	}
	h.node.Restart()
	reported()
	h.awaitHealth("then remove " + list + ".unreadable")
	if err := os.Remove(list + ".unreadable"); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(name); err != nil {
		t.Fatal(err)
	}
	h.awaitHealth("HEALTH_OK")
}
