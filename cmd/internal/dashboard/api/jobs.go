package api

import (
	"net/http"
	"time"

	"pillarbox/cmd/internal/dashboard/api/apiv1"
	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore/fault"
)

const maxWait = 300 // seconds

// awaitJob responds with the job that start returns.
func awaitJob(r *http.Request, c desk.Caller, wait *apiv1.Wait, start func() (desk.Job, error)) (reply, error) {
	seconds := valueOf(wait)
	if seconds < 0 || seconds > maxWait {
		return reply{}, fault.Usage.Errorf("wait must be from 0 to %d seconds", maxWait)
	}
	j, err := start()
	if err == nil {
		j, err = c.Job(r.Context(), j.ID, time.Duration(seconds)*time.Second)
	}
	if j.State == job.Running {
		return reply{http.StatusAccepted, jobOf(j)}, err
	}
	return ok(jobOf(j)), err
}

// GetJob implements apiv1.ServerInterface.
func (s Server) GetJob(w http.ResponseWriter, r *http.Request, id apiv1.ID, p apiv1.GetJobParams) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		return awaitJob(r, c, p.Wait, func() (desk.Job, error) { return desk.Job{ID: id}, nil })
	})
}

// ListJobs implements apiv1.ServerInterface.
func (s Server) ListJobs(w http.ResponseWriter, r *http.Request) {
	s.serve(w, r, func(c desk.Caller) (reply, error) {
		jobs, err := c.Jobs()
		return ok(apiv1.JobList{Items: convert(jobs, jobOf)}), err
	})
}

// RemoveJob implements apiv1.ServerInterface.
func (s Server) RemoveJob(w http.ResponseWriter, r *http.Request, id apiv1.ID) {
	s.serve(w, r, func(c desk.Caller) (reply, error) { return reply{status: http.StatusNoContent}, c.RemoveJob(id) })
}

func timeOf(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return new(t.UTC())
}

func jobOf(j desk.Job) apiv1.Job {
	out := apiv1.Job{
		ID: j.ID, Kind: apiv1.JobKind(j.Kind), Account: j.Account, State: apiv1.JobState(j.State),
		Started: j.Started.UTC(), Ended: timeOf(j.Ended), Error: unlessZero(j.Error),
	}
	if j.State == job.Running && j.Total > 0 {
		out.Progress = &apiv1.Progress{Done: j.Done, Total: j.Total}
	}
	switch r := j.Result; {
	case r.Search != nil:
		out.Search = &apiv1.SearchResult{Found: r.Search.Found, Backups: r.Search.Backups, Gaps: r.Search.Gaps, AccountRemoved: r.Search.Removed, NeedsSameOwner: r.Search.OtherOwner}
	case r.Backups != nil:
		out.Backups = new(convert(r.Backups, backupOf))
	case r.Restore != nil:
		out.Restore = restoreOf(r.Restore)
	case r.Removal != nil:
		out.Remove = &apiv1.RemoveResult{Existed: r.Removal.Existed}
	case r.Rollback != nil:
		out.Rollback = rollbackOf(r.Rollback)
	case r.Export != nil:
		out.Export = &apiv1.ExportResult{
			Messages: r.Export.Messages, Folders: r.Export.Folders, Bytes: r.Export.Bytes,
			Failures: convert(r.Export.Failures, failureOf), Skipped: convert(r.Export.Skipped, failureOf),
		}
	}
	return out
}

func failureOf(f lostmail.Failure) apiv1.Failure { return apiv1.Failure{Path: f.Path, Error: f.Error} }

func backupOf(v restore.Version) apiv1.Backup {
	hasOtherMail := v.Dbox || v.OtherFormat || v.OtherFiles+v.TooLong > 0
	return apiv1.Backup{
		Time: v.Time.UTC(), HasAccount: v.Exists, Messages: v.Messages, Missing: v.Missing, OtherOwner: v.Foreign,
		CountedAll: !hasOtherMail && !v.Partial && v.Error == "", Error: unlessZero(v.Error),
	}
}

func restoreOf(o *lostmail.Outcome) *apiv1.RestoreResult {
	return &apiv1.RestoreResult{
		Restored: o.Restored, Existing: o.Existing, Failed: o.Failed, LostFlags: o.LostFlags, Failures: convert(o.Failures, failureOf), Notes: o.Notes,
		NeedsSameOwner: o.NeedsSameOwner, NeedsWithoutFlags: o.NeedsWithoutFlags,
	}
}

func rollbackOf(r *desk.RolledBack) *apiv1.RollbackResult {
	return &apiv1.RollbackResult{
		Reached: timeOf(r.Reached), Returned: r.Returned, Counts: r.Counts, Failures: convert(r.Failures, failureOf), Notes: r.Notes,
		Changes: convert(r.Changes, func(c desk.Change) apiv1.Change { return apiv1.Change{Action: c.Action, Path: c.Path} }),
	}
}
