package discard

import (
	"context"
	"errors"
	"testing"

	"pillarbox/objstore"
)

type deletions []string

func (d *deletions) Delete(_ context.Context, names []string) error {
	*d = append(*d, names...)
	return nil
}

func TestJobsDeleteOnlyTheirObjects(t *testing.T) {
	const chunk = "3f/0000010000000002-00000000-0000000000000007"
	for j, own := range map[Job]string{
		FreedBodies: chunk, FreedCopies: "bodies/" + chunk, ReplacedLog: "meta/00000001/r00000001-0000000000000001",
		ExpiredBackups: "backups/0000000000000001", Orphans: chunk, Markers: "locks/1",
	} {
		var deleted deletions
		for _, other := range []string{"pillarbox-store", "meta/owner-00000001", "photos/1.jpg"} {
			if err := j.Remove(t.Context(), &deleted, []string{own, other}); !errors.Is(err, objstore.Invalid) || len(deleted) > 0 {
				t.Errorf("%s with %s: deleted %q, error %v", j.name, other, deleted, err)
			}
		}
		if err := j.Remove(t.Context(), &deleted, []string{own}); err != nil || len(deleted) != 1 {
			t.Errorf("%s: deleted %q, error %v", j.name, deleted, err)
		}
	}
}
