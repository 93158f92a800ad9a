package osd

import (
	"fmt"

	"pillarbox/internal/dbdir"
	"pillarbox/internal/mountpoint"
)

// describeLocation names an OSD's directories and their devices. It needs a working disk.
func describeLocation(dir string) string {
	text := fmt.Sprintf("directory %s on %s", dir, mountpoint.Device(dir))
	if db, err := dbdir.Resolve(dir); err == nil && db != dir {
		text += fmt.Sprintf(", database %s on %s", db, mountpoint.Device(db))
	}
	return text
}
