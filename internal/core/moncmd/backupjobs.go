package moncmd

import "strings"

// Commands that let health report a backup job that fails or never runs.
var (
	BackupResult = declare[JobResult](Spec{Name: "backup report result", Access: AnyClient})
	// BackupExpected says that the store continues one that was backed up.
	BackupExpected = declareBare(Spec{Name: "backup report expected", Access: AnyClient})
	// BackupNeeded says that mail has left other backups for this store.
	BackupNeeded = declareBare(Spec{Name: "backup report needed", Access: AnyClient})
)

const maxResultBytes = 1000

// JobResult says how a backup job has ended. The monitors shorten long texts.
type JobResult struct {
	Location string
	Failure  string // empty after a success
}

func (r *JobResult) params() []param {
	shortened := codec[string]{
		func(s string) string { return s },
		func(s string) (string, error) { return strings.ToValidUTF8(s[:min(len(s), maxResultBytes)], "?"), nil },
	}
	return []param{arg(&r.Location, shortened), arg(&r.Failure, shortened)}
}
