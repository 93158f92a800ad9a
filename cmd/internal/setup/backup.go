package setup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"pillarbox/internal/host/datadir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/seal"
)

const (
	backupTimer     = "pillarbox-backup.timer"
	backupRetention = "30d"

	// hourlyFile replaces the timer's nightly schedule. Requests to a bucket cost money, so only directories get it.
	hourlyFile = unitDir + "/" + backupTimer + ".d/hourly.conf"
	hourlyText = "# Written by 'pillarbox setup --backup'.\n[Timer]\nOnCalendar=\nOnActiveSec=1h\nOnUnitActiveSec=1h\nRandomizedDelaySec=0\n"

	nightlyMaxAge = 36 * time.Hour // one missed night
	hourlyMaxAge  = 3 * time.Hour

	longBackup = 5 * time.Minute // a mistake in the settings shows earlier
)

// backsUpHourly is false if the admin has written a timer.
func (m *machine) backsUpHourly() bool {
	info, err := os.Stat(m.opt.Backup)
	return err == nil && info.IsDir() && !exists(unitDir+"/"+backupTimer)
}

// chooseBackup checks the location, the key file and the external pools, and fills in [backup].
func (m *machine) chooseBackup(ctx context.Context) error {
	s, to := m.host.settings, m.opt.Backup
	if to == "" {
		return nil
	}
	if !m.server {
		return fault.Usage.Errorf("--backup needs an admin's credentials; give it on a server or the witness")
	}
	if err := m.checkBackupLocation(ctx, to); err != nil {
		return fmt.Errorf("--backup: %w", err)
	}
	keys := cmp.Or(s.Get("backup", "key-file"), s.Get("mount", "key-file"), usualKeyFile)
	if _, err := seal.ReadKeys(keys); err != nil && !m.newKey {
		return fmt.Errorf("backups need a key file: %w; copy the cluster's there or, if it has none, run 'pillarbox key create --key-file %s'", err, keys)
	}
	if err := checkBackupKey(ctx, to, keys); err != nil {
		return err
	}
	if s.Get("backup", "pool") == "" {
		s.Set("backup", "pool", s.List("mount", "pool")...)
	}
	if err := m.checkPoolFiles("backup", m.cm); err != nil {
		return err
	}
	if old := s.Get("backup", "to"); old == "" {
		m.chooseRetention(ctx, to, keys)
	} else if resolved, _ := mountpoint.Resolve(old); resolved != to {
		m.warn("the backups in " + old + " will no longer be updated or pruned")
		if s.Get("backup", "inherit-retention") != "" { // of the old location
			s.Set("backup", "inherit-retention")
			m.chooseRetention(ctx, to, keys)
		}
	}
	if m.backsUpHourly() && s.Get("backup", "inherit-retention") == "" {
		s.Set("backup", "thin", cmp.Or(s.Get("backup", "thin"), "true"))
	}
	s.Set("backup", "data")
	s.Set("backup", "work-dir", cmp.Or(s.Get("backup", "work-dir"), stateDir+"/backup"))
	s.Set("backup", "conf", m.host.confDir(backupService))
	s.Set("backup", "key-file", keys)
	s.Set("backup", "to", to)
	return nil
}

// checkPoolFiles requires that a table names a file for each external pool.
func (m *machine) checkPoolFiles(table string, cm *objstore.Map) error {
	for _, p := range cm.Pools {
		if p.Outside == nil || m.host.poolFiles(table)[p.Name] != "" {
			continue
		}
		advice := fmt.Sprintf(`add pool = ["%s=FILE"] to [%s] in %s`, p.Name, table, settingsFile)
		if m.opt.Bucket == "" && table == "mount" {
			advice = "give --bucket FILE, or " + advice
		}
		return fault.Usage.Errorf("the %s needs the external pool %s; copy its pool file and the key file, and %s", table, p.Name, advice)
	}
	return nil
}

func (m *machine) checkBackupLocation(ctx context.Context, to string) error {
	if _, err := mountpoint.Of(to); err == nil || m.opt.Mount != "" && mountpoint.Within(to, m.opt.Mount) {
		return fault.Usage.Errorf("%s is inside the store; choose another disk, or object storage", to)
	}
	if err := datadir.CheckMounted(to); err != nil {
		return err
	}
	if _, _, err := shipping.OpenLocation(ctx, to); err != nil {
		return err
	}
	if place, err := poolconf.Public("", to); err == nil && poolAt(m.cm, place) != nil {
		return fault.Usage.Errorf("%s describes the location of the mail; leave it as it is, and write a second pool file with another bucket or prefix", to)
	}
	if info, err := os.Stat(to); err != nil || !info.IsDir() {
		return err
	}
	for _, d := range m.host.disks() {
		for _, dir := range []string{d.dir, m.host.settings.Get(d.table(), "db-dir")} {
			if !exists(dir) {
				continue
			}
			switch shared, err := m.sharedDisk(to, dir); {
			case err != nil:
				return err
			case mountpoint.Within(to, dir):
				return fault.Usage.Errorf("%s belongs to an OSD; choose another disk, or object storage", dir)
			case shared != "" && !m.opt.Force:
				return fault.Usage.Errorf("%s and %s are both on %s, so they would fail together; choose another disk or, for a trial, add --force", to, dir, shared)
			}
		}
	}
	if device(to) == device("/") {
		m.warn(to + " is on the root file system, which the backups can fill")
	}
	return nil
}

// addBackup runs the timer's own job once, so that a mistake shows now and not later.
func (m *machine) addBackup() {
	if m.opt.Backup == "" {
		return
	}
	m.add("write a backup to "+m.opt.Backup, func(ctx context.Context) error {
		if err := m.enroll(ctx, backupService); err != nil {
			return err
		}
		if m.opt.Adopt {
			if err := adoptBackups(ctx); err != nil {
				return err
			}
		}
		return m.runFirstBackup(ctx)
	})
	schedule := "nightly"
	if m.backsUpHourly() {
		schedule = "hourly"
	}
	m.add("turn on "+schedule+" backups, and the warning when they stop", m.scheduleBackups)
}

// runFirstBackup turns the schedule on while a long backup still runs. Over a slow link it
// outlasts the admin's session, and only the timer would continue it after a failure.
func (m *machine) runFirstBackup(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- m.await(ctx, backupService.unit(), "start") }()
	select {
	case err := <-done:
		return err
	case <-time.After(longBackup):
	}
	if err := m.scheduleBackups(ctx); err != nil {
		return err
	}
	m.env.Progress("  the schedule is on, and the backup continues if you interrupt this command; repeat the command afterwards")
	return <-done
}

func (m *machine) scheduleBackups(ctx context.Context) error {
	maxAge, otherAge := nightlyMaxAge, hourlyMaxAge
	if m.backsUpHourly() {
		maxAge, otherAge = hourlyMaxAge, nightlyMaxAge
	}
	changed, err := setHourly(ctx, m.backsUpHourly())
	if err != nil {
		return err
	}
	st, err := call(ctx, m.cluster, monapi.GetBackupStatus, monapi.None{})
	if err != nil {
		return err
	}
	isForOldSchedule := changed && st.MaxAgeSeconds == int64(otherAge.Seconds())
	if st.MaxAgeSeconds == 0 || isForOldSchedule {
		if _, err := call(ctx, m.cluster, monapi.BackupMaxAge, monapi.MaxAge{Age: maxAge}); err != nil {
			return err
		}
	}
	return m.start(ctx, backupTimer)
}

func setHourly(ctx context.Context, on bool) (changed bool, err error) {
	switch {
	case on == exists(hourlyFile):
		return false, nil
	case on:
		err = cmp.Or(os.MkdirAll(filepath.Dir(hourlyFile), 0o755), durable.Replace(hourlyFile, []byte(hourlyText)), os.Chmod(hourlyFile, 0o644))
	default:
		err = os.Remove(hourlyFile)
	}
	return true, cmp.Or(err, systemctl(ctx, "daemon-reload"), systemctl(ctx, "try-restart", backupTimer))
}

// adoptBackups writes one backup with a flag that must not remain in the settings. It shows the backup's progress.
func adoptBackups(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	backup := exec.CommandContext(ctx, self, "backup", "--settings", settingsFile, "--adopt")
	backup.Stderr = os.Stderr
	if err := backup.Run(); err != nil {
		return fmt.Errorf("pillarbox backup --adopt: %w", err)
	}
	return nil
}
