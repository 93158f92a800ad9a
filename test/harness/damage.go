package harness

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
)

// Damage changes written bytes of a file in place, as a bad disk does: it flips a bit,
// or replaces a sector by zeros or garbage. It describes what it did.
func Damage(t testing.TB, r *rand.Rand, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil || len(data) == 0 {
		t.Fatalf("%s has %d bytes: %v", path, len(data), err)
	}
	at := r.IntN(max(len(bytes.TrimRight(data, "\x00")), 1))
	what, patch := "a flipped bit", []byte{data[at] ^ 1<<r.IntN(8)}
	if kind := r.IntN(3); kind > 0 {
		at -= at % 512
		what, patch = "a zeroed sector", make([]byte, min(512, len(data)-at))
		for i := range len(patch) * (kind - 1) {
			what, patch[i] = "a sector of garbage", byte(r.Uint32())
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteAt(patch, int64(at))
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s at offset %d of %s", what, at, path)
}
