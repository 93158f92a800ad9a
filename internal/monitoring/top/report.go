package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/activity"
	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
)

// Report is the recent activity of a store. Its lists start with the busiest row.
type Report struct {
	Time     time.Time    `json:"time"`
	Seconds  int          `json:"seconds"`
	Total    *Load        `json:"total"` // of the OSDs that responded; nil if none did
	Accounts []Account    `json:"accounts"`
	Clients  []Client     `json:"clients"`
	OSDs     []OSD        `json:"osds"`
	Unknown  []UnknownOSD `json:"unknown_osds"`
	Waits    []LockWait   `json:"lock_waits"` // in progress, the longest first

	Account objstore.VolumeID `json:"account,omitempty"` // see Query

	Truncated  bool `json:"truncated"`  // the rows of accounts and clients are lower bounds
	Restricted bool `json:"restricted"` // it covers only a restricted client's directory
	StaleMap   bool `json:"stale_map"`  // the monitors did not respond
}

// Load is the rate and latency of operations.
type Load struct {
	Ops     float64       `json:"ops_per_second"`
	Read    uint64        `json:"read_bytes_per_second"`
	Written uint64        `json:"written_bytes_per_second"`
	Mean    time.Duration `json:"mean_ns,omitempty"`
	P99     time.Duration `json:"p99_ns,omitempty"`

	LockWaits uint64 `json:"lock_waits"` // that have ended in the period, or are in progress
}

func loadOf(c *activity.Counts) Load {
	const seconds = activity.WindowSeconds
	l := Load{Ops: float64(c.Ops) / seconds, Read: c.Read / seconds, Written: c.Written / seconds, LockWaits: c.LockWaits}
	l.Mean, l.P99 = c.Latency()
	return l
}

// Account is the load on an account or a bucket. The path "/" stands for the directories above them.
type Account struct {
	Volume    objstore.VolumeID `json:"volume"`
	Path      string            `json:"path,omitempty"`        // "" if it is unknown
	PathBytes []byte            `json:"path_base64,omitempty"` // only if the path is not UTF-8, which JSON cannot carry
	Load
}

// ExactPath returns the path from the root of the store, or "".
func (a Account) ExactPath() string { return cmp.Or(string(a.PathBytes), a.Path) }

// Label returns a name that is safe to display.
func (a Account) Label() string {
	switch {
	case a.Volume == objstore.RootVolume:
		return "(outside accounts)"
	case a.Path == "":
		return fmt.Sprintf("(volume %d, name unknown)", a.Volume)
	}
	return terminal.Quote(a.ExactPath())
}

// Client is the load from all processes whose certificates have one name.
type Client struct {
	Name string `json:"name"`
	Load
}

// OSD is the load on an OSD.
type OSD struct {
	ID   int    `json:"id"`
	Host string `json:"host"`
	Load
}

// Reason says why an OSD's activity is unknown.
type Reason string

// The reasons.
const (
	Down        Reason = "down"
	Unreachable Reason = "unreachable"
)

// UnknownOSD is an OSD whose activity a report lacks.
type UnknownOSD struct {
	ID     int    `json:"id"`
	Host   string `json:"host"`
	Reason Reason `json:"reason"`
	Error  string `json:"error,omitempty"`
}

// Complete reports whether the total covers all OSDs that are up.
func (r *Report) Complete() bool {
	return r.Total != nil && !slices.ContainsFunc(r.Unknown, func(o UnknownOSD) bool { return o.Reason != Down })
}

// Notes returns a sentence for each limitation of the report.
func (r *Report) Notes() (notes []string) {
	for _, reason := range []Reason{Down, Unreachable} {
		var names []string
		for _, o := range r.Unknown {
			if o.Reason == reason {
				names = append(names, fmt.Sprint("osd.", o.ID))
			}
		}
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf("The activity of %s is unknown (%s).", strings.Join(names, ", "), reason))
		}
	}
	if r.StaleMap {
		notes = append(notes, "The monitors do not respond, so the list of OSDs may be outdated.")
	}
	if r.Restricted {
		notes = append(notes, "This restricted client sees only itself and the accounts in its directory.")
	}
	if r.Truncated {
		notes = append(notes, "The OSDs omitted some accounts or clients, so those rows are lower bounds.")
	}
	return notes
}
