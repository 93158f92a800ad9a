package verify

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

const fileHeader = "2 M1e C1\n"

func record(body string) string {
	return fmt.Sprintf("\x01\x02N          %016X\n%s\n\x01\x03\nR1\nGa\nBINBOX\n\n", len(body), body)
}

func TestIntactMessages(t *testing.T) {
	records := []string{record("first"), record(strings.Repeat("\x00", 30)), record("last\n\n")}
	whole := fileHeader + strings.Join(records, "")
	for from := range len(whole) {
		for to := from + 1; to <= len(whole); to += 7 {
			damaged, want := []byte(whole), fileHeader
			clear(damaged[from:to])
			for _, r := range records {
				if at := strings.Index(whole, r); to <= at || from >= at+len(r) {
					want += r
				}
			}
			if got, _, err := intactMessages(damaged, []gap{{from, to}}); err != nil || string(got) != want {
				t.Fatalf("without bytes %d to %d: %q, %v", from, to, got, err)
			}
		}
	}
}

func FuzzIntactMessages(f *testing.F) {
	f.Add([]byte(fileHeader+record("a")+record(record("attached"))), 3, 20)
	f.Fuzz(func(t *testing.T, damaged []byte, from, to int) {
		file, n, err := intactMessages(damaged, []gap{{from, to}})
		if err != nil {
			return
		}
		if again, m, err := intactMessages(file, nil); err != nil || m != n || !bytes.Equal(again, file) {
			t.Errorf("%q became %q: %v", file, again, err)
		}
	})
}
