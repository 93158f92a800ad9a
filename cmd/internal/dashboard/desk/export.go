package desk

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"pillarbox/internal/migrate/mailexport"
	"pillarbox/internal/ops/access"
	"pillarbox/internal/ops/account"
	"pillarbox/internal/ops/audit"
	"pillarbox/internal/ops/job"
	"pillarbox/internal/ops/lostmail"
	"pillarbox/objstore"
)

const (
	exportFile = "export.zip"
	// spareSpace stays free beside the exports, because the store may use the same disk.
	spareSpace = 1 << 30
)

// Exported is the outcome of an export.
type Exported struct {
	Messages int64              `json:"messages"`
	Folders  int                `json:"folders"`
	Bytes    int64              `json:"bytes"`    // of the zip
	Failures []lostmail.Failure `json:"failures"` // the first ones among what the zip lacks
	Skipped  []lostmail.Failure `json:"skipped"`  // likewise for links and warnings
	Origin   Origin             `json:"origin"`
}

// Export starts 'pillarbox export' for an existing account. Unless at is zero, the mail comes from a backup.
func (c Caller) Export(ctx context.Context, path string, at time.Time) (Job, error) {
	return admit(ctx, c, access.Export, path, func(ctx context.Context, name account.Name) (Job, error) {
		if _, err := c.desk.checkExport(ctx, name); err != nil {
			return Job{}, err
		}
		var flags []string
		if !at.IsZero() {
			flags = append(flags, "--at="+at.UTC().Format(time.RFC3339Nano))
		}
		return c.start(job.Spec{Kind: KindExport, Request: flags}, name, func(ctx context.Context, run job.Run) (Result, error) {
			source, err := c.desk.checkExport(ctx, name)
			if err != nil {
				return Result{}, err
			}
			if err := c.checkLinks(ctx, name); err != nil {
				return Result{}, err
			}
			origin, err := c.desk.originOf(ctx, name)
			if err != nil {
				return Result{}, err
			}
			var report mailexport.Report
			file := c.desk.zipOf(run.ID)
			err = c.runCommand(ctx, &report, "export", flags, source, file)
			info, statErr := os.Stat(file)
			if statErr != nil {
				return Result{}, cmp.Or(err, statErr)
			}
			return Result{Export: &Exported{
				Messages: report.Messages, Folders: len(report.Folders), Bytes: info.Size(), Origin: origin,
				Failures: c.concealFailures(firstProblems(report.Failed)), Skipped: c.concealFailures(firstProblems(slices.Concat(report.Skipped, report.Warnings))),
			}}, err
		})
	})
}

func (d *Desk) zipOf(id string) string { return filepath.Join(d.jobs.Dir(id), exportFile) }

func firstProblems(problems []mailexport.Problem) (list []lostmail.Failure) {
	for _, p := range problems[:min(len(problems), lostmail.MaxFailures)] {
		list = append(list, lostmail.Failure{Path: p.Path, Error: p.Reason})
	}
	return list
}

// checkExport returns the path of an account if there is room for its zip, and for a copy from a backup.
func (d *Desk) checkExport(ctx context.Context, name account.Name) (string, error) {
	dir, err := d.Store.FindAccount(name)
	if err != nil {
		return "", err
	}
	e, err := d.Store.Quota(ctx, dir)
	if err != nil {
		return "", err
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(d.JobDir, &disk); err != nil {
		return "", &fs.PathError{Op: "statfs", Path: d.JobDir, Err: err}
	}
	if need := 2*e.Used.Bytes + spareSpace; disk.Bavail*uint64(disk.Bsize) < need {
		return "", objstore.NoSpace.Errorf("the export needs %s of free space in the dashboard's state directory; delete the jobs of earlier exports", humanize.IBytes(need))
	}
	return dir.Path, nil
}

// OpenExport returns the zip of one of the token's jobs.
func (c Caller) OpenExport(ctx context.Context, id string) (*os.File, error) {
	if err := c.Allow(access.Export); err != nil {
		return nil, err
	}
	j, err := c.Job(ctx, id, 0)
	if err != nil {
		return nil, err
	}
	return admit(ctx, c, access.Export, j.Account, func(ctx context.Context, name account.Name) (*os.File, error) {
		if j.Result.Export == nil || j.State == job.Interrupted {
			return nil, objstore.NotFound.Errorf("the job has no file, because it is no export, is running or has failed")
		}
		if err := c.desk.dropIfOrphaned(ctx, j); err != nil {
			return nil, err
		}
		zip, err := os.Open(c.desk.zipOf(j.ID))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, objstore.NotFound.Errorf("the export is deleted, because the account was renamed, removed or erased afterwards")
		} else if err != nil {
			return nil, err
		}
		if err := c.desk.recordLook(ctx, audit.DownloadExport, name); err != nil {
			return nil, errors.Join(err, zip.Close())
		}
		return zip, nil
	})
}
