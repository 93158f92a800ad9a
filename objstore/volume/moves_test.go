package volume

import (
	"path"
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
		"-a wait +tmp/x tmp/x>d -b": "a",
		"+x +d -x -a -b":            "b",
		"a>flagged -flagged -b":     "flagged b",
		"+d wait -a -b":             "a b",
		"+d wait d>flagged -a":      "a",
		"+d wait +e -a -b":          "b",
		"-a -b +d -c -d":            "a b d",
		"+d a>a:2,T -a:2,T -b":      "b",
		"+d wait a>a:2,T -a:2,T -b": "b",

		"+tmp/x wait tmp/x>d -a -b":                               "b",
		"+tmp/x +tmp/y wait tmp/x>d tmp/y>e -a -b -c":             "c",
		"+tmp/x wait a>flagged tmp/x>d -flagged -b":               "b",
		"+.temp.x wait .temp.x>d -a -b":                           "b",
		"+new/x wait new/x>d -a -b":                               "a b",
		"+d +e +f +g +h +i +j +k -a -b -c -d -e -f -g -h wait -i": "i",
	} {
		t.Run(steps, func(t *testing.T) {
			s := newTrashStore(t)
			ino := s.file(accountRoot, "a")
			dirs := map[string]objstore.Ino{".": accountRoot, "tmp": s.dir(accountRoot, "tmp"), "new": s.dir(accountRoot, "new")}
			for step := range strings.FieldsSeq("+b +c wait " + steps) {
				from, to, renames := strings.Cut(step, ">")
				switch {
				case renames:
					s.must(objstore.Rename{OldParent: dirs[path.Dir(from)], OldName: path.Base(from), NewParent: accountRoot, NewName: to})
				case step[0] == '+':
					s.must(objstore.Link{Ino: ino, Parent: dirs[path.Dir(step[1:])], Name: path.Base(step[1:])})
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
