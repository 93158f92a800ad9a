package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

// maxQuotaLines limits the detail of QUOTA_NEARFULL. Each OSD reports as many accounts.
const maxQuotaLines = 20

// NearQuota is an account or a domain that has used most of its quota.
type NearQuota struct {
	Dir     objstore.Ino `json:"inode"`
	Percent int          `json:"percent"`         // at most 100
	Files   bool         `json:"files,omitempty"` // the limit on files is nearer than the limit on bytes
}

func (q NearQuota) subject() HealthSubject { return HealthSubject{Dir: q.Dir, Full: q.Percent >= 100} }

// describe returns a line for health. The monitors know no path; see health.NameAccounts.
func (q NearQuota) describe() Finding {
	unit := "bytes"
	if q.Files {
		unit = "files"
	}
	return Finding{q.subject(), fmt.Sprintf("the %s has used %d %% of its quota of %s", q.subject().DirName(), q.Percent, unit)}
}

// CheckQuotas raises QUOTA_NEARFULL for domains, and optionally for accounts.
func CheckQuotas(st *Status, withAccounts bool) {
	domains, accounts := map[objstore.Ino]NearQuota{}, map[objstore.Ino]NearQuota{}
	for _, o := range st.OSDs {
		if !o.Up || o.Report == nil {
			continue
		}
		for _, q := range o.Report.NearQuotas {
			if q.subject().IsDomain() {
				domains[q.Dir] = q
			} else if withAccounts && q.Percent > accounts[q.Dir].Percent {
				accounts[q.Dir] = q
			}
		}
	}
	fullest := func(a, b NearQuota) int { return cmp.Or(b.Percent-a.Percent, cmp.Compare(a.Dir, b.Dir)) }
	list := append(slices.SortedFunc(maps.Values(domains), fullest), slices.SortedFunc(maps.Values(accounts), fullest)...)
	summary := plural.Word(len(list), "%d quota is full or nearly full", "%d quotas are full or nearly full")
	if len(list) >= maxQuotaLines {
		list, summary = list[:maxQuotaLines], "at least "+summary
	}
	var detail []Finding
	for _, q := range list {
		detail = append(detail, q.describe())
	}
	st.NearQuotas = list
	NoteFindings(st, healthcode.QuotaNearFull, summary, detail)
}
