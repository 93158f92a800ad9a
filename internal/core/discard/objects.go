package discard

import (
	"context"
	"fmt"
	"regexp"

	"pillarbox/objstore"
)

// Deleter is an external pool or a backup location. One from pool.Owned reads the location's
// owner marker before each deletion.
type Deleter interface {
	Delete(ctx context.Context, names []string) error
}

// Job is a reason to delete objects. Only a Job may call a pool's Delete; test/layout checks that.
type Job struct {
	name    string
	objects *regexp.Regexp
}

// Patterns for the names of objects; see docs/reference/format.md.
const (
	body       = `[0-9a-f]{2}/[0-9a-f]{16}-`
	shippedLog = `meta/[0-9a-f]{8}/[cr]`
)

// The jobs. docs/design/repair.md has the condition under which each runs.
var (
	FreedBodies    = job("freeing bodies", body)
	FreedCopies    = job("freeing the shipped copies of bodies", `bodies/`)
	ReplacedLog    = job("expiring the shipped log", shippedLog)
	ExpiredBackups = job("pruning backups", `backups/|parts/|bodies/|todo/sweep`)
	Orphans        = job("removing orphans", body+`|meta/[0-9a-f]{8}/`)
	Markers        = job("removing a lock or a request", `locks/|todo/|gate/open$|meta/(probe|rival)$`)

	// These two open only their own directory of a pool.
	LostLog      = job("giving up a damaged log", ``)
	CheckObjects = job("cleaning up after a check", ``)
)

func job(name, objects string) Job { return Job{name, regexp.MustCompile(`^(` + objects + `)`)} }

// Remove deletes objects. It deletes none if one of them is of a kind that the job does not own.
func (j Job) Remove(ctx context.Context, from Deleter, names []string) error {
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		if !j.Covers(name) {
			return fmt.Errorf("%s must not delete object %q, so nothing was deleted: %w", j.name, name, objstore.Invalid)
		}
	}
	return from.Delete(ctx, names)
}

// Covers reports whether the job may delete an object.
func (j Job) Covers(name string) bool { return j.objects.MatchString(name) }
