package space

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pillarbox/objstore/compress"
	"pillarbox/test/harness"
)

// encryption returns the options of a mount whose accounts are encrypted, or none.
func encryption(t *testing.T, on bool) []string {
	t.Helper()
	if !on {
		return nil
	}
	keys := filepath.Join(t.TempDir(), "keys")
	harness.Run(t, "key", "create", "--key-file", keys)
	return []string{"--key-file", keys, "--encrypt"}
}

// freshStore returns the disk use of a stopped single-node store that has received a set.
func freshStore(t *testing.T, set mail, o harness.Options) int64 {
	t.Helper()
	n := harness.Start(t, o)
	set.deliver(t, n.Mount)
	n.Term()
	return diskUse(t, n.Data)
}

func ratio(a, b int64) float64 { return float64(a) / float64(b) }

func TestSpacePerByte(t *testing.T) {
	for _, c := range []struct {
		name  string
		set   mail
		limit float64
	}{{"real mail", realMail(t), 0.60}, {"attachments", attachments(harness.Scale(20, 200)), 0.80}} {
		for _, encrypted := range []bool{false, true} {
			got := ratio(freshStore(t, c.set, harness.Options{Args: encryption(t, encrypted)}), c.set.bytes())
			if t.Logf("%s, encrypted %v: %.3f", c.name, encrypted, got); got > c.limit {
				t.Errorf("the limit is %.2f", c.limit)
			}
		}
	}
}

func TestBase64CodecOnRealMail(t *testing.T) {
	var frames, before, after int
	for _, m := range realMail(t) {
		for block := range slices.Chunk(m.body, compress.BlockSize) {
			frame, compressed := compress.Base64.Append(nil, block)
			if !compressed || !compress.IsBase64(frame) {
				continue
			}
			got := make([]byte, len(block))
			check(t, compress.Expand(got, frame))
			zstd, _ := compress.Append(nil, block)
			if !bytes.Equal(got, block) || len(frame) > len(zstd) {
				t.Errorf("a block of %s has changed, or takes %d bytes instead of %d", m.name, len(frame), len(zstd))
			}
			frames, before, after = frames+1, before+len(zstd), after+len(frame)
		}
	}
	if t.Logf("%d base64 frames take %d bytes instead of %d", frames, after, before); frames == 0 {
		t.Error("no block was decoded")
	}
}

// afterPurge expunges and purges a random half of a set. It returns the store's disk use
// relative to a fresh store with the remaining mail.
func afterPurge(t *testing.T, set mail) float64 {
	t.Helper()
	var kept, expunged mail
	rng := harness.Rand(t)
	for _, m := range set {
		if rng.IntN(2) == 0 {
			kept = append(kept, m)
		} else {
			expunged = append(expunged, m)
		}
	}
	n := harness.Start(t, harness.Options{})
	set.deliver(t, n.Mount)
	n.Term()
	n.Restart()
	segments := filepath.Join(n.Data, "osd.0", "chunks")
	full := diskUse(t, segments)
	expunged.each(t, func(m message) error { return os.Remove(m.path(n.Mount, "cur")) })
	harness.Eventually(t, "compaction returns the space", func() bool {
		harness.Run(t, "trash", "purge", "--yes", n.Mount)
		return ratio(diskUse(t, segments), full) < 1.15*ratio(kept.bytes(), set.bytes())
	})
	n.Term()
	got := diskUse(t, n.Data)
	n.Fsck()
	n.Restart()
	kept.read(t, n.Mount)
	return ratio(got, freshStore(t, kept, harness.Options{}))
}

func TestSpaceReturns(t *testing.T) {
	got := afterPurge(t, realMail(t))
	if t.Logf("%.3f times a fresh store", got); got > 1.25 {
		t.Error("the limit is 1.25")
	}
}
