package outside

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"pillarbox/test/harness"
	"pillarbox/test/provider"
)

// TestTrashInExternalPool restores a removed account after packing, the loss of the host,
// and a search for orphaned objects. Purging it then frees the objects.
func TestTrashInExternalPool(t *testing.T) {
	harness.Long(t)
	settings, bucket := provider.Pillarbox(t)
	h := newHost(t, "s3", settings, "--pack-after", "1s")
	h.run("trash", "set", "--yes", h.node.Mount, "1d")
	const account = "example.org/alice"
	dir, mail, r := h.maildir("alice"), map[string][]byte{}, harness.Rand(t)
	for i := range 4 * packLeast {
		path, size := filepath.Join(dir, "new", fmt.Sprint(i)), 3000
		if i == 0 {
			size = 200_000
		}
		name, _ := filepath.Rel(h.node.Mount, path)
		mail[name] = message(r, size)
		h.write(path, mail[name])
	}
	remove := func() {
		if err := os.RemoveAll(filepath.Join(h.node.Mount, account)); err != nil {
			t.Fatal(err)
		}
	}
	remove()
	harness.Eventually(t, "trashed mail is packed", func() bool { return h.packStatus().Packed.Files > 0 })
	h.rebuilt(nil)
	age(t, bucket)
	h.verify()
	h.node.Restart()
	h.run("trash", "restore", filepath.Join(h.node.Mount, account))
	h.same(mail)

	remove()
	h.run("trash", "purge", "--yes", h.node.Mount)
	harness.Eventually(t, "the purged bodies leave the pool", func() bool { return len(h.bodies()) == 0 })
}
