package objstore

import "strings"

// History identifies a series of starts between which the OSD lost no data. It is
// the part of Run before the first period. An OSD that keeps no history has no period
// in Run, so each of its starts counts as a new history.
func (o *OSDInfo) History() string {
	history, _, _ := strings.Cut(o.Run, ".")
	return history
}
