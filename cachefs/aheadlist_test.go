package cachefs

import (
	"fmt"
	"testing"
	"testing/synctest"
)

func TestReadsByNameStartReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMailbox(t, 100, nil, Options{Ahead: 4 << 20})
		for i := range 10 {
			if _, err := m.fs.Lookup(m.ctx, 1, fmt.Sprintf("17%08d.host:2,S", i)); err != nil {
				t.Fatal(err)
			}
			m.read(i)
			synctest.Wait()
			if got, want := m.store.Count("ReadDir"), min((i+1)/unlistedReads, 1); got != want {
				t.Fatalf("%d reads caused %d listings, want %d", i+1, got, want)
			}
		}
		if n := m.store.Count("ReadChunk"); n < 10+aheadFiles {
			t.Errorf("only %d bodies were fetched", n)
		}
	})
}
