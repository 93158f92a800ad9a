package diskorder

import (
	"os"
	"testing"

	"pillarbox/objstore"
)

func TestListSortsAcceptedEntries(t *testing.T) {
	const n = 3*runEntries + 1
	entry := func(i uint64) Entry {
		return Entry{objstore.ChunkID{Ino: objstore.Ino(i + 1), Index: 2, Version: i + 3}, i, 4, [4]uint8{5, 6, 7, 8}}
	}
	for dir, want := range map[string]int{t.TempDir(): n, t.TempDir() + "/absent": runEntries} {
		l := New(func() (*os.File, error) { return os.CreateTemp(dir, "") })
		for i := range n {
			if err := l.Add(entry(uint64(i * 7919 % want))); (err == nil) != (i < want) {
				t.Fatalf("entry %d in %s: %v", i, dir, err)
			}
		}
		l.Sort()
		for i := range uint64(want) {
			got, _ := l.First()
			if err := l.Next(); err != nil || got != entry(i) {
				t.Fatalf("entry %d is %v: %v", i, got, err)
			}
		}
		if e, ok := l.First(); ok {
			t.Errorf("%v is left", e)
		}
		l.Close()
	}
}
