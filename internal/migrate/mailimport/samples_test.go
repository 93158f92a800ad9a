package mailimport

import (
	"strings"
	"testing"
)

func FuzzKeyID(f *testing.F) {
	id := strings.Repeat("k", 32)
	head := "CRYPTED\x03\x07\x02flaglen.\x06\x02ab\x06\x03cdernds" + "len.\x01\x02" + id + "rest"
	if got := keyIDOf([]byte(head)); got != id {
		f.Errorf("the ID is %q", got)
	}
	f.Add([]byte(head))
	f.Add([]byte(head[:19]))
	f.Fuzz(func(t *testing.T, head []byte) {
		if got := keyIDOf(head); got != "" && (len(got) != len(id) || !strings.Contains(string(head), got)) {
			t.Errorf("the ID is %q", got)
		}
	})
}
