package bodycopy

import (
	"fmt"

	"pillarbox/objstore"
)

// ErrLost means that a small body is damaged and that no running OSD has a good copy. The
// source has reported the damage and remains usable, so a copy continues with the next body.
var ErrLost = fmt.Errorf("no running OSD has a good copy: %w", objstore.Corrupt)
