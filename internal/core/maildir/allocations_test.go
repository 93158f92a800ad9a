//go:build !race

package maildir

import (
	"strings"
	"testing"
)

// The race detector empties the pools of package regexp, which then allocates.
func TestLookupsDoNotAllocate(t *testing.T) {
	for roles, names := range examples {
		for name := range strings.FieldsSeq(names) {
			path := "/mail/alice/cur/" + name
			count := testing.AllocsPerRun(100, func() {
				_ = [...]bool{
					HasRole(name, roles), HasRole(name, ^roles), IsMessagePath(path), IsDboxFile(path),
					SuggestsMaildir(name), IsIncomingName(name), LockMark(name) == 0,
				}
			})
			if count != 0 {
				t.Errorf("looking up %q allocates %v times", name, count)
			}
		}
	}
}
