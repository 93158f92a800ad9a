package doctor

import (
	"strings"
	"testing"

	"pillarbox/objstore"
)

func TestLayoutWithHashDirectories(t *testing.T) {
	m := &mount{point: t.TempDir()}
	for home, fits := range map[string]bool{
		"example.org/a/l/i/alice-2020.01.01/Maildir":  true,
		"0/example.org/1/bob":                         true,
		"%d/%1n/%1.1n/%n/Maildir":                     true,
		"$domain/${length_1:$local_part}/$local_part": true,
		"%d/%2.256Nu/%n":                              false,
	} {
		path := m.point + "/" + home
		if f, found := m.misplaced("test", path, objstore.AccountLayout{Depth: 2}); !found || strings.Contains(f.Advice, "hashed-homes enable") != fits {
			t.Errorf("%s without hashed homes: %t, %+v", home, found, f)
		}
		if f, found := m.misplaced("test", path, objstore.AccountLayout{Depth: 2, HashedHomes: true}); found == fits {
			t.Errorf("%s with hashed homes: %t, %+v", home, found, f)
		}
	}
}
