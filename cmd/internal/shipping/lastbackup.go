package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
)

// backupAttr is the extended attribute of the root directory that describes the latest
// backup. Mounts do not expose its namespace.
const backupAttr = "pillarbox.backup"

const recordTimeout = 30 * time.Second

type backupRecord struct {
	FSID string `json:"fsid"` // a restored store inherits the attribute, but has a new ID and no backup
	adminapi.BackupReport
}

func recordBackup(ctx context.Context, c *client.Client, report *adminapi.BackupReport) error {
	value, err := json.Marshal(backupRecord{c.Map().FSID, *report})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_, err = c.Apply(ctx, objstore.SetXattr{Ino: objstore.VolumeRoot(objstore.RootVolume), Name: backupAttr, Value: value}, objstore.Committed)
	return err
}

// reportBackup tells the monitors, which check the age of the last backup.
func reportBackup(ctx context.Context, mons mon.S3Client, report *adminapi.BackupReport, began time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	return mons.ReportBackup(ctx, report.Time, time.Since(began), report.Unreadable)
}

// LastBackup returns the report of the store's latest backup, or nil if none is recorded.
// It does not check that the backup still exists.
func LastBackup(ctx context.Context, c *client.Client) (*adminapi.BackupReport, error) {
	value, err := c.GetXattr(ctx, objstore.VolumeRoot(objstore.RootVolume), backupAttr)
	if errors.Is(err, objstore.NoAttr) {
		return nil, nil
	}
	var record backupRecord
	if err == nil {
		err = json.Unmarshal(value, &record)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the record of the last backup: %w", err)
	case record.FSID != c.Map().FSID:
		return nil, nil
	}
	return &record.BackupReport, nil
}
