package sim

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/datadir"
	"pillarbox/internal/offsite/rescue"
	"pillarbox/internal/offsite/restore"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// snapshotDir copies a directory, and returns a function that puts the copy in its place.
func (s *simulation) snapshotDir(dir string) (rollBack func()) {
	s.must("copy "+dir, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		to := dir + ".snapshot" + strings.TrimPrefix(path, dir)
		if err != nil || e.IsDir() {
			return errors.Join(err, os.Mkdir(to, 0o700))
		}
		if e.Name() == pki.KeyFile { // a disk snapshot keeps its inode
			return os.Link(path, to)
		}
		data, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(to, bytes.TrimRight(data, "\x00"), 0o600), os.Truncate(to, int64(len(data))))
	}))
	return func() { s.must("roll back "+dir, errors.Join(os.RemoveAll(dir), os.Rename(dir+".snapshot", dir))) }
}

// snapshot needs a stopped OSD.
func (n *osdNode) snapshot() (rollBack func()) {
	files := n.sim.snapshotDir(n.conf)
	return func() {
		n.sim.must("unmount the disk of "+n.name, n.disk.Close())
		files()
		n.boots++
		n.mountDisk()
	}
}

// whileStopped calls fn while the monitor and all OSDs are down.
func (a *admin) whileStopped(fn func()) {
	for _, n := range a.osds {
		a.stop(n)
	}
	a.stopMonitor()
	fn()
	a.startMonitor()
	for _, n := range a.osds {
		a.start(n)
	}
	a.await("restart", time.Second, a.healthy)
}

// rollBackSite returns all machines to a snapshot. The next deliveries repeat the lost ones
// with other text, so that their IDs are as equal as they can be.
func (a *admin) rollBackSite() {
	var undo []func()
	a.whileStopped(func() {
		undo = append(undo, a.snapshotDir(a.path(monitorName)))
		for _, n := range a.osds {
			undo = append(undo, n.snapshot())
		}
	})
	before, shape := maps.Clone(a.mail), a.rng.Uint64()
	a.deliverLike(shape)
	a.protect()
	a.whileStopped(func() {
		for _, fn := range undo {
			fn()
		}
	})
	a.trace.count("admin: rollbacks of a site")
	all := a.mail
	a.mail, a.rolledBack = before, true
	a.deliverLike(shape)
	if a.backedUp && a.backUpAgain() {
		maps.Copy(a.mail, all)
	}
	if a.standby != nil {
		a.rejoinIfAhead()
		maps.Copy(a.mail, all)
	}
	a.rolledBack = false
}

// backUpAgain follows the remedy of BACKUP_FORKED, and reports whether that was necessary.
func (a *admin) backUpAgain() (forked bool) {
	err := a.writeBackup()
	if !errors.Is(err, ship.ErrForked) {
		a.must("back up", err)
		a.checkBackedUp()
		return false
	}
	dir, log := a.path("restored"), a.trace.logger("rescue")
	_, err = restore.Run(a.ctx, restore.Options{From: a.path("backups"), KeyFile: a.keyFile(), Dir: dir, Log: log, Progress: ignoreProgress})
	a.must("restore the backup", err)
	var disks rescue.Disks
	a.must("open the restored store", disks.Add(a.ctx, 0, filepath.Join(dir, datadir.OSDDir), log))
	p := a.startProcess("client.rescue", stack.Options{DirSync: true})
	report, err := disks.Rescue(a.ctx, p.opt, p.stack.Load(), rescue.Options{Progress: func(int64) {}})
	a.trace.add(faultEvent, "rescue: %+v", report)
	a.must("rescue", errors.Join(err, disks.Close(), p.close(), os.Rename(a.path("backups"), a.path("kept"))))
	a.trace.count("admin: rescues from a backup")
	a.must("back up to a new location", a.writeBackup())
	return true
}

// checkBackedUp requires that no message of the newest backup has the text of another.
func (a *admin) checkBackedUp() {
	users := map[string]bool{}
	for _, user := range a.mail {
		users[user] = true
	}
	for user := range users {
		paths, _ := filepath.Glob(a.restoreAccount(a.path("backups"), user) + "/cur/*") // the pattern is valid
		for _, path := range paths {
			body, err := os.ReadFile(path)
			a.must("read a restored file", err)
			a.checkText("the backup's "+user+"/"+filepath.Base(path), body)
		}
	}
}

// startRolledBack requires that the monitor refuses an OSD that has lost acknowledged writes.
func (a *admin) startRolledBack(n *osdNode, rollBack func()) {
	conf := n.readConf()
	rollBack()
	n.saveConf(conf) // as if the snapshot was taken during its last run
	if err := n.tryStart(); !errors.Is(err, objstore.NotPermitted) {
		a.fail("", "%s starts from an old snapshot: error %v", n.name, err)
	}
	a.trace.count("admin: refused snapshots")
}
