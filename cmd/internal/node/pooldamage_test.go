package node

import "testing"

func FuzzParsePoolDamage(f *testing.F) {
	f.Add([]byte(`[{"chunk":{"Ino":5,"Index":0,"Version":9},"offset":4096}]`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if reads, err := parsePoolDamage(b); err != nil && reads != nil {
			t.Errorf("a damaged file yields %v", reads)
		}
	})
}
