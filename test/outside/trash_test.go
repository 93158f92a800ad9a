package outside

import (
	"bytes"
	"fmt"
	"maps"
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

// TestOverwrittenMailInExternalPool overwrites mail before and after a tier rule has packed it. Only the trash then refers to those bodies.
func TestOverwrittenMailInExternalPool(t *testing.T) {
	harness.Long(t)
	settings, bucket := provider.Pillarbox(t)
	h := newHost(t, "s3", settings, "--ship-bodies", "off")
	h.run("pool", "migrate", "--data", h.node.Data, "/", "data")
	h.run("trash", "set", "--yes", h.node.Mount, "1d")
	dir, r := h.maildir("alice"), harness.Rand(t)
	early, late := map[string][]byte{}, map[string][]byte{}
	for i, size := range []int{3000, 3000, 9000, 9000, 200_000, 200_000} {
		path, text := filepath.Join(dir, "new", fmt.Sprintf("1700000000.M%dP1.host", i)), message(r, size)
		name, _ := filepath.Rel(h.node.Mount, path)
		[]map[string][]byte{early, late}[i%2][name] = text
		h.write(path, text)
	}
	overwrite := func(mail map[string][]byte) {
		for name := range mail {
			if err := os.WriteFile(filepath.Join(h.node.Mount, name), []byte("pay us\n"), 0); err != nil {
				t.Fatal(err)
			}
		}
	}
	overwrite(early)
	h.run("tier", "set", h.node.Mount, "cloud", "1s")
	h.awaitPool(late, "cloud")
	overwrite(late)
	h.run("tier", "unset", h.node.Mount)
	h.node.Term()
	age(t, bucket)
	h.verify()
	h.node.Restart()
	h.run("trash", "restore", filepath.Dir(dir))
	files, _ := filepath.Glob(dir + "/new/*")
	for _, file := range files {
		text, err := os.ReadFile(file)
		for _, mail := range []map[string][]byte{early, late} {
			maps.DeleteFunc(mail, func(_ string, want []byte) bool { return err == nil && bytes.Equal(text, want) })
		}
	}
	if len(files) != 6 || len(early)+len(late) > 0 {
		t.Errorf("the inbox has %q, and lacks %d texts", files, len(early)+len(late))
	}
	h.node.Term()
	h.node.Fsck()
}
