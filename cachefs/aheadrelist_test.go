package cachefs

import (
	"fmt"
	"testing"
)

// listNames lists the mailbox as the kernel does for a program that uses no attributes.
func (m *mailboxBench) listNames() (pagesWithAttrs int) {
	const size = 17
	for after := uint64(0); ; {
		attrs := after == 0 || m.fs.ListingWantsAttrs(1, true)
		page, err := m.fs.ReadDir(m.ctx, 1, after, size, attrs)
		if err != nil {
			m.Fatal(err)
		}
		if attrs {
			pagesWithAttrs++
			m.fs.Listed(1, after == 0, len(page) < size, page)
		}
		if len(page) < size {
			return pagesWithAttrs
		}
		after = page[size-1].Cookie
	}
}

func TestAheadAfterListingOfNames(t *testing.T) {
	m := newMailbox(t, 100, nil, Options{Bodies: &memory{}, Ahead: 10 * mailSize})
	m.listNames()
	m.near("listed", 90, 100)
	for lookups, want := range map[int]bool{3: false, 30: true} {
		if n := m.listNames(); n != 1 {
			t.Errorf("a repeated listing has %d pages with attributes, want 1", n)
		}
		before := m.store.Count("ReadDir")
		for i := range lookups {
			if _, err := m.fs.Lookup(m.ctx, 1, fmt.Sprintf("17%08d.host:2,S", i)); err != nil {
				t.Fatal(err)
			}
		}
		m.fs.ahead.wg.Wait()
		if n := m.store.Count("ReadDir") - before; n > 1 || n == 1 != want {
			t.Errorf("%d lookups have caused %d listings", lookups, n)
		}
	}
}
