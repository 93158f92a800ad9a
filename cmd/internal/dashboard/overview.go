package dashboard

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/cmd/internal/summary"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/ops/access"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

const (
	oldBackup = 2 * day
	soonDays  = 30
)

// card is one figure of the overview.
type card struct {
	ID, Title string
	Tone      tone // "" is neutral
	Value     string
	Bar       *bar
	Lines     []string // backquotes enclose commands
}

// bar is a horizontal gauge.
type bar struct {
	Percent float64
	Tone    tone
}

func (c card) unknown(lines ...string) card {
	c.Tone, c.Value, c.Lines = toneUnknown, "Unknown", lines
	return c
}

const noReading = "The state of the store cannot be read."

type overviewPage struct {
	frame
	Redundancy string
	Reading    string // how old the reading is; "" if there is no recent one
	Cards      []card
}

func (s *server) overview(w http.ResponseWriter, _ *http.Request, c desk.Caller) {
	now := time.Now()
	snap := s.poller.current(now)
	page := &overviewPage{frame: s.frameOf(c, snap, "Overview"), Reading: describeAge(snap.time, now)}
	if c.May(access.ViewStore) {
		page.Redundancy = describeRedundancy(snap.status, s.store.admin.SingleNode())
		page.Cards = append([]card{capacityCard(snap.status), growthCard(snap, now), recoveryCard(snap), backupCard(snap, now)}, siteCards(snap.status)...)
	}
	s.render(w, http.StatusOK, "overview", page)
}

func describeAge(reading, now time.Time) string {
	if reading.IsZero() {
		return ""
	}
	return fmt.Sprintf("Checked %s ago, at %s.", roughly(now.Sub(reading)), reading.Local().Format("15:04:05 MST"))
}

func describeRedundancy(st *monapi.Status, singleNode bool) string {
	if singleNode {
		return "A single-node store has no redundancy: only backups and log shipping protect mail if its disk fails."
	} else if st == nil {
		return ""
	}
	var levels []string
	for i := range st.Pools {
		if level := redundancy(summary.MapOf(st), &st.Pools[i]); !slices.Contains(levels, level) {
			levels = append(levels, level)
		}
	}
	up := len(slices.DeleteFunc(slices.Clone(st.OSDs), func(o monapi.OSDStatus) bool { return !o.Up }))
	return fmt.Sprintf("%d of %s and %d of %s are up. Configured redundancy: %s.",
		up, plural(len(st.OSDs), "OSD"), len(st.Mons)-len(st.Away), plural(len(st.Mons), "monitor"), strings.Join(levels, "; "))
}

func capacityCard(st *monapi.Status) card {
	c := card{ID: "capacity", Title: "Capacity"}
	if st == nil || st.Total == 0 {
		return c.unknown(noReading)
	}
	c.Bar = fillBar(st.Total, st.Free, st.Ratios)
	c.Value = fmt.Sprintf("%.0f%% used", c.Bar.Percent)
	c.Lines = []string{fmt.Sprintf("%s of %s raw, %s free.", humanize.IBytes(st.Total-st.Free), humanize.IBytes(st.Total), humanize.IBytes(st.Free))}
	if slices.ContainsFunc(st.OSDs, func(o monapi.OSDStatus) bool { return o.In && o.Report == nil }) {
		c.Lines = append(c.Lines, "OSDs that are down are not counted.")
	} else if trash := st.TrashBytes(); trash != nil {
		c.Lines = append(c.Lines, fmt.Sprintf("The trash holds %s.", humanize.IBytes(*trash)))
	}
	return c
}

func fillBar(total, free uint64, ratios objstore.Ratios) *bar {
	b := &bar{Percent: 100 * float64(total-free) / float64(total)}
	switch ratios.Fullness(total, free, "") {
	case objstore.Full:
		b.Tone = toneError
	case objstore.NearFull, objstore.BackfillFull:
		b.Tone = toneWarn
	}
	return b
}

func growthCard(snap *snapshot, now time.Time) card {
	c := card{ID: "growth", Title: "More disks needed"}
	if snap.status == nil {
		return c.unknown(noReading)
	}
	f := summary.ForecastOf(snap.status, snap.usage, now)
	limit := fmt.Sprintf("%.0f%%", 100*snap.status.Ratios.NearFull)
	var trend string
	if f.PerDay != nil {
		trend = fmt.Sprintf("Growing by %s a day over the last %s.", humanize.IBytes(uint64(max(*f.PerDay, 0))), roughly(f.Span))
	}
	switch f.Outlook {
	case summary.Unknown:
		if !f.TooShort {
			return c.unknown("The forecast needs a report from every OSD.")
		}
		c.Value, c.Lines = "Not enough data", []string{"The forecast needs 24 hours of history, and has " + plural(int(f.Span.Hours()), "hour") + "."}
	case summary.NearFull:
		c.Tone, c.Value, c.Lines = toneWarn, "Now", []string{"The fullest disk has reached " + limit + "."}
	case summary.NotGrowing:
		c.Value, c.Lines = "Not growing", []string{"Used space has not grown over the last " + roughly(f.Span) + "."}
	case summary.Distant:
		c.Value, c.Lines = "In over 5 years", []string{trend}
	case summary.Growing:
		left := f.NearFullAt.Sub(now)
		c.Value = "In " + roughly(left)
		c.Lines = []string{trend, fmt.Sprintf("The fullest disk reaches %s around %s.", limit, f.NearFullAt.Local().Format("2 Jan 2006"))}
		if left < soonDays*day {
			c.Tone = toneWarn
		}
	}
	if !f.FullAt.IsZero() {
		c.Lines = append(c.Lines, "It is full around "+f.FullAt.Local().Format("2 Jan 2006")+".")
	}
	return c
}

func recoveryCard(snap *snapshot) card {
	c, r := card{ID: "recovery", Title: "Recovery"}, snap.recovery
	switch {
	case snap.status == nil:
		return c.unknown(noReading)
	case r.waiting() > 0:
		c.Bar = &bar{Percent: 100 * float64(r.peak-r.waiting()) / float64(r.peak)}
		c.Tone, c.Value = toneWarn, fmt.Sprintf("%d%% done", int(c.Bar.Percent))
		if r.Chunks > 0 {
			c.Lines = append(c.Lines, fmt.Sprintf("%v, at %s/s.", r.Recovery, humanize.IBytes(uint64(r.rate))))
		}
		if r.Replicas > 0 {
			c.Lines = append(c.Lines, r.CatchUp()+".")
		}
	case r.Scanning:
		c.Value, c.Bar, c.Lines = "Scanning", &bar{Percent: float64(r.Scanned)}, []string{"The OSDs are looking for chunks to copy."}
	case hasCheck(snap.status, "PG_DEGRADED") || hasCheck(snap.status, "OSD_DOWN"):
		c.Tone, c.Value, c.Lines = toneWarn, "Waiting", []string{"Replicas are missing. Recovery starts when the OSDs return or are marked out."}
	default:
		c.Value, c.Lines = "Idle", []string{"No data is waiting to be copied."}
	}
	return c
}

func hasCheck(st *monapi.Status, code string) bool {
	return slices.ContainsFunc(st.Checks, func(c monapi.HealthCheck) bool { return c.Code == code })
}

func backupCard(snap *snapshot, now time.Time) card {
	c := card{ID: "backup", Title: "Last backup"}
	switch b := snap.backup; {
	case snap.time.IsZero():
		return c.unknown(noReading)
	case snap.backupErr != nil:
		c = c.unknown(sentence(terminal.OneLine(snap.backupErr)) + ".")
	case b == nil:
		c = c.unknown("No run of `pillarbox backup` is recorded.")
	default:
		c.Value, c.Lines = ago(b.Time, now), []string{fmt.Sprintf("%s at %s.", humanize.IBytes(uint64(b.Bytes)), timestamp(b.Time))}
		if now.Sub(b.Time) > maxBackupAge(snap.status) {
			c.Tone = toneWarn
		}
		if b.Unreadable > 0 {
			c.Tone, c.Lines = toneError, append(c.Lines, "It lacks "+plural(b.Unreadable, "damaged chunk")+".")
		}
	}
	problems := backupProblems(&snap.reading)
	if snap.status == nil { // the monitors have the record of failures
		problems = snap.backupProblems
		c.Tone, c.Lines = cmp.Or(c.Tone, toneUnknown), append(c.Lines, "Whether a backup has failed since cannot be read.")
	}
	for _, p := range problems {
		c.Lines = append(c.Lines, sentence(p.Summary)+".")
		if c.Tone != toneError {
			c.Tone = p.Tone
		}
	}
	c.Lines = append(c.Lines, "Log shipping: "+shippingState(&snap.reading)+".")
	return c
}

func backupProblems(r *reading) []problem {
	return slices.DeleteFunc(healthOf(r, false).Problems, func(p problem) bool {
		return !strings.HasPrefix(p.Code, "BACKUP_") && p.Code != string(healthcode.KeyNoCopy)
	})
}

// maxBackupAge is the admin's maximum age, or else oldBackup. st may be nil.
func maxBackupAge(st *monapi.Status) time.Duration {
	if st == nil || st.Backup == nil || st.Backup.MaxAgeSeconds == 0 {
		return oldBackup
	}
	return time.Duration(st.Backup.MaxAgeSeconds) * time.Second
}

func shippingState(r *reading) string {
	switch {
	case r.status == nil || r.mount == nil:
		return "unknown"
	case hasCheck(r.status, string(objstore.PoolNotShipped)):
		return "suspended"
	case hasCheck(r.status, string(objstore.PoolBehind)):
		return "behind"
	case hasCheck(r.status, string(objstore.PoolNotCovered)):
		return "on, but some files are not covered"
	case r.mount.Shipped != nil:
		return fmt.Sprintf("on, %s pending", humanize.IBytes(r.mount.Shipped.Behind))
	case slices.Contains(r.status.Flags, objstore.FlagShipped):
		return "on; only the shipping host knows its lag"
	}
	return "off"
}
