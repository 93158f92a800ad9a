package status

import (
	"slices"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/plural"
	"pillarbox/objstore"
)

// restoring returns the top directories of the accounts that a restore has closed.
func (st *Status) restoring() (accounts []objstore.Ino) {
	for _, o := range st.OSDs {
		if o.Up && o.Report != nil {
			accounts = append(accounts, o.Report.Restoring...)
		}
	}
	slices.Sort(accounts)
	return slices.Compact(accounts)
}

func (st *Status) checkRestores() {
	var detail []Finding
	for _, top := range st.restoring() {
		account := HealthSubject{Dir: top}
		detail = append(detail, Finding{account, "the " + account.DirName() + " is closed, and its new mail is deferred"})
	}
	NoteFindings(st, healthcode.RestoreUnfinished, plural.Word(len(detail), "%d account awaits the end of its restore", "%d accounts await the end of their restores"), detail)
}
