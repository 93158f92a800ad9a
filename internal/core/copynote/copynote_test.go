package copynote

import (
	"slices"
	"strings"
	"testing"
)

func FuzzParse(f *testing.F) {
	f.Add([]byte("/example.org/alice\x00.\x00/example.org/b\xffb\x002027/b\xffb\x00/x\x00../y\x00/cut"))
	f.Fuzz(func(t *testing.T, value []byte) {
		notes := Parse(value)
		if again := Parse(encode(notes)); !slices.Equal(again, notes) {
			t.Errorf("%q became %q", notes, again)
		}
		for _, n := range notes {
			if slices.Contains(strings.Split(n.To, "/"), "..") {
				t.Errorf("%q leaves its holder", n.To)
			}
		}
	})
}

func TestStoredForm(t *testing.T) {
	first, second := Note{"/example.org/alice", "."}, Note{"/example.org/b\xffb", "2027/b\xffb"}
	value := Add(Add(nil, first), first, second)
	if string(value) != "/example.org/alice\x00.\x00/example.org/b\xffb\x002027/b\xffb\x00" || Attr(".") != AttrPrefix+"0ed4e242" {
		t.Errorf("%s has %q", Attr("."), value)
	}
	if left := Parse(Remove(value, ".")); !slices.Equal(left, []Note{second}) {
		t.Errorf("%q are left", left)
	}
}
