package status

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// StopReservation is one admin's exclusive right to stop some daemons.
type StopReservation struct {
	Targets []string  `json:"targets"` // hosts and daemons
	By      string    `json:"by"`
	Expires time.Time `json:"expires"`
	Awaited []string  `json:"awaited,omitempty"` // daemons that have not restarted yet
}

func (r StopReservation) String() string {
	return fmt.Sprintf("%s reserved by %s until the restart of %s, or until %s",
		strings.Join(r.Targets, ", "), cmp.Or(r.By, "an admin"), strings.Join(r.Awaited, ", "), r.Expires.UTC().Format(time.DateTime+" MST"))
}
