// Package migration brings the cluster map of an earlier release to this release's formats, and
// decides which running programs keep it from that. Package s3users converts its own table.
package migration

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/release"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// Due reports whether a map has the formats of an earlier release.
func Due(cm *objstore.Map) bool { return min(cm.Format, cm.DaemonFormat) < objstore.MigratedFormat }

// Apply migrates a map. Every format only adds to the one before, so nothing else changes.
func Apply(cm *objstore.Map) { Raise(cm, objstore.MigratedFormat) }

// Raise gives a map at least a format. Programs that do not know the format refuse the map.
func Raise(cm *objstore.Map, format int) {
	cm.Format, cm.DaemonFormat = max(cm.Format, format), max(cm.DaemonFormat, format)
}

// Version returns the stated version of a program. Without one, it tells what the newest map
// format that the program reads implies, which may be nothing.
func Version(stated string, format int) string {
	if stated == "" && format < objstore.LossesFormat {
		return "0.4 or earlier"
	}
	return stated
}

// Admit refuses a program that is too old for a migrated cluster.
func Admit(cm *objstore.Map, version string) error {
	if Due(cm) || !release.TooOld(version) {
		return nil
	}
	return fmt.Errorf("this cluster needs release %s or later, and this program is of %s; stop it, install the current release and start it again: %w",
		release.Oldest, version, objstore.Unsupported)
}

// Monitor is a running monitor.
type Monitor struct {
	Version string
	Started time.Time
}

// Programs is everything that is connected to the monitors.
type Programs struct {
	Monitors map[string]Monitor
	OSDs     map[int]monapi.Report
	Clients  []monapi.ClientInfo
}

// Obstacles names the daemons and the clients that would be shut out by the migration.
func (p Programs) Obstacles() (daemons, clients []string) { return p.Before(release.Oldest) }

// Before names the daemons and the clients of releases before a version.
func (p Programs) Before(oldest string) (daemons, clients []string) {
	daemons, clients = []string{}, []string{}
	add := func(list *[]string, name, version string) {
		if release.Before(version, oldest) {
			*list = append(*list, release.Label(name, version))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Monitors)) {
		add(&daemons, name, p.Monitors[name].Version)
	}
	for _, id := range slices.Sorted(maps.Keys(p.OSDs)) {
		add(&daemons, fmt.Sprint("osd.", id), Version(p.OSDs[id].Version, p.OSDs[id].MapFormat))
	}
	for _, c := range p.Clients {
		if c.Connected && !c.Revoked && !p.predatesMonitors(c.LastContact) {
			add(&clients, c.Label(), c.Version)
		}
	}
	return daemons, clients
}

// predatesMonitors reports whether a contact was recorded by a monitor that has stopped since. A
// client that still runs has then connected again.
func (p Programs) predatesMonitors(contact time.Time) bool {
	for _, m := range p.Monitors {
		if !contact.Before(m.Started.Truncate(time.Second)) {
			return false
		}
	}
	return len(p.Monitors) > 0
}

// Check fails if there are Obstacles.
func (p Programs) Check() error {
	daemons, clients := p.Obstacles()
	if len(daemons)+len(clients) == 0 {
		return nil
	}
	return fmt.Errorf("the store cannot migrate to this release's formats while programs before release %s run: %s; stop them: %w",
		release.Oldest, strings.Join(slices.Concat(daemons, clients), ", "), objstore.NotPermitted)
}
