package sim

import (
	"context"
	"errors"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/simhook"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/offsite/restore"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/ship"
	"pillarbox/osd"
)

// eraseCustomer erases one account from a backup, which must keep all other mail.
func (b *nightly) eraseCustomer() {
	backUp := func(req adminapi.BackupRequest) (report *adminapi.BackupReport) {
		b.await("back up", time.Second, func() (err error) {
			report, err = b.runBackup(req)
			return complete(report, err)
		})
		return report
	}
	b.moves++ // the last location may be forked
	at, user := backUp(adminapi.BackupRequest{To: b.location()}).Time, path.Dir(pick(b.rng, slices.Sorted(maps.Values(b.mail))...))
	users := map[string]int{}
	for _, name := range b.mail {
		users[path.Dir(name)] = 0
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		users[name], _ = b.countRestored(at, name, false) // a rescue may have renamed it
	}

	p := b.mount(b.simulation)
	top, err := p.lookup(b.model.domain, user)
	if err != nil {
		b.must("unmount", p.close())
		return
	}
	b.eraseInDrill(user)
	b.must("erase "+user, errors.Join(b.recordErasure(p, "", user, b.location()), p.removeAll(top.Ino), p.remove(entry{b.model.domain, user}, true)))
	b.must("empty the trash", errors.Join(p.emptyTrash(top.Ino), p.close()))
	for _, now := range []bool{false, true} {
		backUp(adminapi.BackupRequest{To: b.location(), EraseNow: now})
		for _, name := range slices.Sorted(maps.Keys(users)) {
			n, err := b.countRestored(at, name, now)
			if name == user && err == nil || name != user && n != users[name] {
				b.fail("", "after the erasure of %s, rewritten %v, the backup has %d messages of %s, and had %d; error %v", user, now, n, name, users[name], err)
			}
		}
	}
	b.trace.count("admin: erasures")
}

// recordErasure does what 'pillarbox erase' does first. DataDir is "" for a cluster.
func (a *admin) recordErasure(p *process, dataDir, user, location string) error {
	domain, err := p.lookup(rootDir, domainName)
	a.must("find the domain", err)
	top, err := p.lookup(domain.Ino, user)
	a.must("find "+user, err)
	c, records := p.stack.Load().Client, ship.NewErasures("/"+domainName+"/"+user, []objstore.Identity{objstore.IdentityOf(top)}, false)
	a.must("record the erasure in the store", shipping.SaveErasure(a.ctx, c, noAlerts, records[0]))
	backups, err := shipping.WriterOf(c, dataDir).Open(a.ctx, location, a.keyFile())
	a.must("open the backups", err)
	_, err = backups.AddErasures(a.ctx, records)
	return err
}

// eraseInCopy requires that a copy of the store records nothing in the original's backups.
func (a *admin) eraseInCopy(p *process, dataDir, user, location string) {
	refusal := a.recordErasure(p, dataDir, user, location)
	backups, err := shipping.BackupsIn(a.ctx, location, a.keyFile())
	a.must("open the backups", err)
	if records, err := backups.Erasures(a.ctx); refusal == nil || len(records) > 0 || err != nil {
		a.fail("", "a copy has erased %s, with error %v; the original's backups have %d erasures, error %v", user, refusal, len(records), err)
	}
}

// eraseInDrill restores the newest backup as a second store, and practises there.
func (b *nightly) eraseInDrill(user string) {
	dir, log := b.path("drill"), b.trace.logger("drill")
	osdDir := filepath.Join(dir, datadir.OSDDir)
	defer simhook.Register(osdDir, simhook.Limits{MemTable: b.cfg.Limits.MemTable}).Unregister()
	_, err := restore.Run(b.ctx, restore.Options{From: b.location(), KeyFile: b.keyFile(), Dir: dir, Log: log, Progress: ignoreProgress})
	b.must("restore the backup", err)
	disk, err := osd.Open(b.ctx, osd.Options{Dir: osdDir, ReadOnly: true, Log: log})
	b.must("read the map of the drill", err)
	cm := disk.Map()
	b.must("close the OSD of the drill", disk.Close())
	disk, err = osd.Open(b.ctx, osd.Options{Dir: osdDir, Map: cm, Log: log})
	b.must("open the OSD of the drill", err)
	session, err := b.monitor.NewSession(b.ctx)
	b.must("begin a session", err)
	st, err := stack.Open(b.ctx, stack.Backend{Map: disk.Map(), Session: session, OSDs: client.Embedded(disk)}, stack.Options{KeyFile: b.keyFile(), Log: log})
	b.must("open the drill", err)
	p := &process{sim: b.simulation, name: "drill", ctx: b.ctx, files: map[*file]struct{}{}}
	p.stack.Store(st)
	b.eraseInCopy(p, dir, user, b.location())
	b.must("end the drill", errors.Join(st.Close(), disk.Close(), os.RemoveAll(dir)))
	b.trace.count("admin: erasures in a drill")
}

func (b *nightly) countRestored(at time.Time, user string, includeErased bool) (int, error) {
	to := b.path("restored")
	_, err := restore.Run(b.ctx, restore.Options{
		From: b.location(), At: at, KeyFile: b.keyFile(), Account: domainName + "/" + user, To: to, IncludeErased: includeErased,
		Log: b.trace.logger("restore"), Progress: ignoreProgress,
	})
	files, _ := filepath.Glob(to + "/cur/*") // the pattern is valid
	b.must("delete the restored files", os.RemoveAll(to))
	return len(files), err
}

// emptyTrash purges a removed account.
func (p *process) emptyTrash(top objstore.Ino) error {
	c := p.stack.Load().Client
	for _, vol := range []objstore.VolumeID{top.Volume(), objstore.RootVolume} {
		entries, err := c.Trash(p.ctx, vol, objstore.TrashID{})
		purge := objstore.EmptyTrash{Vol: vol}
		for _, e := range entries {
			if vol != objstore.RootVolume || e.Ino == top {
				purge.Entries = append(purge.Entries, e.TrashID)
			}
		}
		if len(purge.Entries) > 0 {
			_, err = c.Apply(p.ctx, purge, objstore.Committed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noAlerts stands for the monitors of a copy, which may have none.
func noAlerts(context.Context, []string, map[string]string, any) error { return nil }
