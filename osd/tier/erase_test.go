package tier

import (
	"testing"

	"pillarbox/internal/core/erasure"
)

func TestUnencryptedPackIsRewrittenAfterAPurge(t *testing.T) {
	s := newFakeStore(t)
	files := s.small(1, 8, 2*age)
	s.pack(cold, files)
	s.lists(worker)
	s.purge(files[0])
	s.clock.Advance(2 * day)
	s.lists(worker)
	s.clock.Advance(erasure.Delay)
	s.lists(worker, files[1:]...)
}
