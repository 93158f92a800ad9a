package status

import (
	"fmt"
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
	var detail []string
	for _, top := range st.restoring() {
		detail = append(detail, fmt.Sprintf("the account with inode %d is closed, and its new mail is deferred", uint64(top)))
	}
	Note(st, healthcode.RestoreUnfinished, plural.Word(len(detail), "%d account awaits the end of its restore", "%d accounts await the end of their restores"), detail)
}
