package rescue

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// TestSaltedFixture reads one of two servers' OSDs, which was killed just after a delivery.
// Every release must open the archive unchanged: do not regenerate it.
func TestSaltedFixture(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := t.Context(), t.TempDir()
	harness.Unpack(t, "testdata/osd-5.tar.zst", dir)
	var disks Disks
	must(disks.Add(ctx, 0, dir+"/osd", slog.New(slog.DiscardHandler)))
	defer func() { must(disks.Close()) }()
	d := disks.all[0]
	for _, word := range []string{"flushed", "pending"} {
		for _, size := range []int{3000, 300_000} {
			ino := objstore.VolumeRoot(objstore.RootVolume)
			for _, name := range []string{"example.org", "alice", "cur", fmt.Sprint(word, size)} {
				e, err := d.Lookup(ctx, 0, ino, name)
				must(err)
				ino = e.Ino
			}
			body := make([]byte, size)
			extents, err := d.Extents(ctx, 0, ino, 0, uint64(size))
			for _, e := range extents {
				err = errors.Join(err, d.ReadChunk(ctx, 0, e.Chunk, e.ChunkOff, body[e.Off:e.End()]))
			}
			if must(err); string(body) != strings.Repeat(word+"\n", size/8) || extents[0].Chunk.Version&^objstore.ResidentVersion < 1<<36 {
				t.Errorf("%s%d has other contents, or an ID without a session or salt: %v", word, size, extents)
			}
		}
	}
}
