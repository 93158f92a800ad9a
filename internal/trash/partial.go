package trash

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/lostgroup"
)

// isPartialCopy reports whether an account was removed while a backup was filling it.
// It lacks mail, keywords and owners.
func (t *tree) isPartialCopy() bool {
	top := t.top
	return top.removed() && lostgroup.DefersMail(top.attr) && top.attr.Mode&0o7777&^unix.S_ISGID != closedMode
}

// reportPartialCopy fails a restore whose period has a partial copy. No other account of that
// name is known to be the whole one: a login or a delivery may have created it.
func (r *restore) reportPartialCopy(top *directory) {
	removed := time.Unix(0, top.deleted)
	r.fail(top.path, fmt.Errorf(
		"the account was only partly restored when it was removed at %s, so the trash may lack mail; repeat 'pillarbox restore' from the backup; "+
			"if the account is whole again, leave that removal out with --since %s",
		removed.Format(time.DateTime), removed.Add(time.Nanosecond).UTC().Format(time.RFC3339Nano)))
}
