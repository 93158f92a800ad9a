package status

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize"

	"pillarbox/internal/core/plural"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// CheckLargeVolumes raises VOLUME_LARGE. It names the OSD on which each volume has its largest share.
func CheckLargeVolumes(st *monapi.Status) {
	percent, findings := map[objstore.Ino]int{}, map[objstore.Ino]Finding{}
	for _, o := range st.OSDs {
		if !o.Up || o.Report == nil {
			continue
		}
		for _, v := range o.Report.LargeVolumes {
			if v.Percent <= percent[v.Dir] {
				continue
			}
			subject := monapi.HealthSubject{Dir: v.Dir}
			percent[v.Dir] = v.Percent
			findings[v.Dir] = Finding{subject, fmt.Sprintf("the %s takes about %d %% of a disk of osd.%d: %s of metadata, and %s of small bodies before compression",
				subject.DirName(), v.Percent, o.ID, humanize.IBytes(v.KeyBytes), humanize.IBytes(v.BodyBytes))}
		}
	}
	var detail []Finding
	for _, dir := range slices.Sorted(maps.Keys(findings)) {
		detail = append(detail, findings[dir])
	}
	NoteFindings(st, healthcode.VolumeLarge, plural.Word(len(detail), "%d account or bucket takes much of one disk", "%d accounts or buckets take much of one disk"), detail)
}
