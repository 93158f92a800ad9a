package crash

import (
	"fmt"
	"strings"
	"testing"

	"pillarbox/test/harness"
)

// TestAuditWithNoByteFree covers a disk that another program has filled.
func TestAuditWithNoByteFree(t *testing.T) {
	harness.Long(t)
	s := newAuditedStore(t)
	hog := s.disk.hog()
	s.awaitFull(true)
	s.changeThroughMount()
	for i := range 40 { // more than fit in the free pages of the monitor's database
		if out, err := s.try("s3", "user", "create", fmt.Sprint("full", i), "--data", s.Data); err == nil {
			s.want = append(s.want, fmt.Sprint("s3 user create full", i))
		} else if !strings.Contains(out, "no space") {
			t.Fatalf("s3 user create: %v: %s", err, out)
		}
	}
	s.check("with no byte free")
	s.free(hog)
}
