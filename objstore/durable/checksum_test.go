package durable

import (
	"encoding/json"
	"testing"
)

type sample struct {
	Name  string `json:"name,omitempty"`
	Count int    `json:"count,omitempty"`
}

func TestChecksum(t *testing.T) {
	for _, want := range []sample{{}, {"ship", 1234}} {
		plain, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		b := AddChecksum(plain)
		var current, oldFile, oldReader sample
		if UnmarshalJSON(b, &current) != nil || UnmarshalJSON(plain, &oldFile) != nil || json.Unmarshal(b, &oldReader) != nil ||
			current != want || oldFile != want || oldReader != want {
			t.Errorf("%s: read %v, without the checksum %v, by an earlier release %v", b, current, oldFile, oldReader)
		}
		for bit := range 8 * len(b) {
			b[bit/8] ^= 1 << (bit % 8)
			var got sample
			if UnmarshalJSON(b, &got) == nil && got != want {
				t.Errorf("%s: accepted as %v", b, got)
			}
			b[bit/8] ^= 1 << (bit % 8)
		}
	}
}

func FuzzUnmarshalJSON(f *testing.F) {
	f.Add(AddChecksum([]byte(`{"count":1}`)))
	f.Add([]byte(checksumStart))
	f.Fuzz(func(t *testing.T, b []byte) {
		var got sample
		if UnmarshalJSON(b, &got) == nil && !json.Valid(b) {
			t.Errorf("accepted %q", b)
		}
	})
}
