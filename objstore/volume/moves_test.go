package volume

import (
	"strings"
	"testing"
	"time"

	"pillarbox/objstore"
)

// Each case begins with a file that has had the names a, b and c for an hour.
// A step links (+), unlinks (-), renames (>) or waits.
func TestEachRecentLinkAccountsForOneUnlink(t *testing.T) {
	for steps, want := range map[string]string{
		"-a -b -c":                  "a b c",
		"+d -a -b -c -d":            "b c d",
		"-a +d -b":                  "a",
		"-a wait +tmp tmp>d -b":     "a",
		"+tmp +d -tmp -a -b":        "b",
		"a>flagged -flagged -b":     "flagged b",
		"+d wait -a -b":             "a b",
		"+d wait d>flagged -a":      "a",
		"+d wait +e -a -b":          "b",
		"-a -b +d -c -d":            "a b d",
		"+d a>a:2,T -a:2,T -b":      "b",
		"+d wait a>a:2,T -a:2,T -b": "b",
	} {
		t.Run(steps, func(t *testing.T) {
			s := newTrashStore(t)
			ino := s.file(accountRoot, "a")
			for step := range strings.FieldsSeq("+b +c wait " + steps) {
				from, to, renames := strings.Cut(step, ">")
				switch {
				case renames:
					s.must(objstore.Rename{OldParent: accountRoot, OldName: from, NewParent: accountRoot, NewName: to})
				case step[0] == '+':
					s.must(objstore.Link{Ino: ino, Parent: accountRoot, Name: step[1:]})
				case step[0] == '-':
					s.unlink(accountRoot, step[1:])
				default:
					s.now += int64(time.Hour)
				}
			}
			s.wantTrash(want)
		})
	}
}
