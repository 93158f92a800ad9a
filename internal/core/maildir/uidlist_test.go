package maildir

import (
	"strings"
	"testing"
)

func TestNewUIDs(t *testing.T) {
	for list, want := range map[string]string{
		"3 V1 N9 Gab\n":                  "9 :a\n10 :b\n",
		"3 V1 N2\n4 W7 Px :a:2,\n5 :c\n": "6 W7 Px :a\n7 :b\n",
		"3 V1 N2\n4 :cut":                "",
		"1 5 9\n":                        "",
	} {
		if got := NewUIDs(list, []string{"a:2,S", "two\nlines", "b"}); got != want {
			t.Errorf("%q gets %q, want %q", list, got, want)
		}
	}
}

func FuzzNewUIDs(f *testing.F) {
	f.Add("3 V1 N2\n4 W7 :a\n", "a:2,S")
	f.Fuzz(func(t *testing.T, list, name string) {
		if got := NewUIDs(list, []string{name}); got != "" && (strings.Count(got, "\n") != 1 || !strings.HasSuffix(got, " :"+UniqueName(name)+"\n")) {
			t.Errorf("%q gets %q", name, got)
		}
	})
}
