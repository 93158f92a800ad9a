package daemon

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/host/datadir"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/ops/monrebuild"
	"pillarbox/mon"
	"pillarbox/mon/member"
	"pillarbox/mon/pki"
	"pillarbox/objstore/durable"
	"pillarbox/objstore/fault"
)

// rebuildDir is the subdirectory with the temporary files of RebuildMonitor. It also marks an unfinished rebuild.
const rebuildDir = "mon-rebuild"

// RebuildOptions configure RebuildMonitor.
type RebuildOptions struct {
	// InitOptions give the new monitor's directory, the admin's, the name, the addresses
	// and the log. For a single-node store, Dir is its data directory.
	InitOptions

	Reports []*monrebuild.Report // of a cluster's OSDs
	MapFrom *int
	Force   bool

	OldMonitor      string // the directory of a stopped monitor; may be empty
	Backup, KeyFile string // a location with backups or shipped data; may be empty
}

// IsSingleNode reports whether the options name the directory of a single-node store.
func (opt RebuildOptions) IsSingleNode() bool {
	return (&datadir.Dir{Path: opt.Dir}).Has(datadir.StoreFile)
}

// RebuildMonitor creates a monitor from what the OSDs know. In a cluster, it also creates a
// certificate authority and admin credentials. It can be repeated after an interruption.
func RebuildMonitor(ctx context.Context, opt RebuildOptions) (_ *monrebuild.Result, err error) {
	sources := monrebuild.Sources{Reports: opt.Reports, MapFrom: opt.MapFrom, Force: opt.Force, Now: time.Now()}
	if opt.Backup != "" {
		about, err := shipping.LatestAbout(ctx, opt.Backup, opt.KeyFile)
		if err != nil {
			return nil, err
		}
		sources.Backup = &monrebuild.Backup{FSID: about.FSID, Session: about.Session, Map: about.Map, S3: about.S3, Policy: about.Backups, Access: about.Access, BackedUp: about.BackedUp}
	}
	rebuild := rebuildCluster
	if opt.IsSingleNode() {
		rebuild = rebuildSingleNode
	}
	plan, err := rebuild(ctx, opt, sources)
	if err != nil {
		return nil, fault.Opening(err)
	}
	return &plan.Result, nil
}

// rebuildSingleNode builds the monitor in rebuildDir, and then moves it into place.
func rebuildSingleNode(ctx context.Context, opt RebuildOptions, sources monrebuild.Sources) (_ *monrebuild.Plan, err error) {
	d, err := datadir.LockWithoutMonitor(opt.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Unlock()) }()
	report, err := monrebuild.Survey(ctx, d.File(datadir.OSDDir), opt.Log)
	if err != nil {
		return nil, err
	}
	if report.Map.FSID != d.Info.FSID {
		return nil, fault.Foreign.Errorf("%s belongs to store %s, but the OSD belongs to store %s: %s mixes files from two stores", datadir.StoreFile, d.Info.FSID, report.Map.FSID, d.Path)
	}
	sources.Reports = []*monrebuild.Report{report}
	plan, err := monrebuild.Combine(sources)
	if err != nil {
		return nil, err
	}
	plan.Lost = slices.DeleteFunc(plan.Lost, func(i monrebuild.Item) bool {
		return i == monrebuild.Certificates || i == monrebuild.Tokens || i == monrebuild.ClientList
	})
	if err := d.Remove(rebuildDir); err != nil {
		return nil, err
	}
	m, err := mon.Open(ctx, mon.Options{Dir: d.File(rebuildDir), Seed: &plan.Contents.Seed, Log: opt.Log})
	if err != nil {
		return nil, err
	}
	if err := errors.Join(m.Inherit(ctx, plan.Contents, "mon rebuild"), m.Close()); err != nil {
		return nil, err
	}
	if err := os.Rename(d.File(rebuildDir), d.File(datadir.MonDir)); err != nil {
		return nil, err
	}
	return plan, d.Rewrite() // also syncs the directory
}

// rebuildCluster writes the monitor's cluster.json last, so that an unfinished monitor cannot start.
func rebuildCluster(ctx context.Context, opt RebuildOptions, sources monrebuild.Sources) (_ *monrebuild.Plan, err error) {
	id := pki.Identity{Role: pki.Mon, Name: "mon." + opt.Name}
	if err := id.Check(); err != nil {
		return nil, fault.Usage.Errorf("%w", err)
	}
	if opt.PeerAddr, err = peerAddress(opt.Addr, opt.PeerAddr); err != nil {
		return nil, err
	}
	// Check the reports before anything is written. An old monitor's map may need fewer of them.
	early := sources
	early.Force = opt.Force || opt.OldMonitor != ""
	plan, err := monrebuild.Combine(early)
	if err != nil {
		return nil, err
	}
	if err := checkAdminDir(opt.InitOptions, plan.FSID); err != nil {
		return nil, err
	}
	d, err := beginRebuild(opt.Dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Unlock()) }()
	if opt.OldMonitor != "" {
		if sources.Monitor, err = readOldMonitor(ctx, opt.OldMonitor, filepath.Join(d.File(rebuildDir), "old"), opt.PeerAddr, opt.Log); err != nil {
			return nil, err
		}
		if plan, err = monrebuild.Combine(sources); err != nil {
			return nil, err
		}
	}
	ca, err := pki.NewCAAfter(plan.FSID, plan.Compared)
	if err != nil {
		return nil, err
	}
	m, err := firstMonitor(ctx, ca, id, mon.Options{
		Dir: d.File(datadir.MonDir), Cluster: true, Seed: &plan.Contents.Seed, Log: opt.Log,
		Peer: &mon.Peer{Name: id.Name, Addr: opt.PeerAddr, TLS: opt.Dir},
	})
	if err != nil {
		return nil, err
	}
	base := member.Conf{FSID: plan.FSID, Mons: []string{opt.Addr}}
	if err = m.Inherit(ctx, plan.Contents, "mon rebuild"); err == nil {
		err = createAdmin(ctx, m, id, base, opt.InitOptions)
	}
	if err := errors.Join(err, m.Close()); err != nil {
		return nil, err
	}
	if err := saveMonitorConf(id, base, opt.InitOptions); err != nil {
		return nil, err
	}
	return plan, d.Remove(rebuildDir)
}

// checkAdminDir accepts an unused directory, or one with an admin's old credentials for the same cluster.
func checkAdminDir(opt InitOptions, fsid string) error {
	dir, dirErr := filepath.Abs(opt.Dir)
	adminDir, adminErr := filepath.Abs(opt.AdminDir)
	switch err := errors.Join(dirErr, adminErr); {
	case err != nil:
		return err
	case dir == adminDir:
		return fault.Usage.Errorf("--conf and --data must be different directories")
	case member.CheckUnused(opt.AdminDir) == nil:
		return nil
	}
	conf, err := member.ReadConf(opt.AdminDir)
	if err == nil && (conf.FSID != fsid || (pki.Identity{Role: pki.Admin, Name: conf.Name}).Check() != nil) {
		err = fault.Foreign.Errorf("%s belongs to %s of cluster %s; name another directory for the admin with --conf", opt.AdminDir, conf.Name, conf.FSID)
	}
	return err
}

// beginRebuild locks an unused directory, or clears what an interrupted rebuild left in it.
func beginRebuild(path string) (*datadir.Dir, error) {
	d := &datadir.Dir{Path: path}
	if err := checkRebuildDir(d); err != nil {
		return nil, err
	}
	if err := d.Create(); err != nil {
		return nil, err
	}
	if err := d.Lock(); err != nil {
		return nil, err
	}
	err := checkRebuildDir(d) // another rebuild may have finished
	if err == nil {
		err = errors.Join(os.MkdirAll(d.File(rebuildDir), 0o700), durable.SyncDir(path))
	}
	if err == nil {
		err = d.Remove(datadir.MonDir, filepath.Join(rebuildDir, "old"))
	}
	if err != nil {
		return nil, errors.Join(err, d.Unlock())
	}
	return d, nil
}

func checkRebuildDir(d *datadir.Dir) error {
	if err := member.CheckUnused(d.Path); err != nil || d.Has(rebuildDir) {
		return err
	}
	entries, err := os.ReadDir(d.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if e.Name() != datadir.LockFile && e.Name() != "lost+found" {
			return fault.Foreign.Errorf("%s holds %s; use an empty directory for the new monitor", d.Path, e.Name())
		}
	}
	return nil
}

// readOldMonitor reads a stopped monitor without its quorum. That changes the
// database, so it works on a copy in the directory scratch.
func readOldMonitor(ctx context.Context, dir, scratch, peerAddr string, log *slog.Logger) (_ *mon.Contents, err error) {
	conf, err := member.ReadConf(dir)
	if err != nil {
		return nil, err
	}
	old := &datadir.Dir{Path: dir}
	if conf.PeerAddr == "" || !old.Has(filepath.Join(datadir.MonDir, "member", "snap", "db")) {
		return nil, fault.Foreign.Errorf("%s holds no monitor; check --old-monitor", dir)
	}
	if err := old.Lock(); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch), old.Unlock()) }()
	if err := mon.Check(old.File(datadir.MonDir)); err != nil {
		return nil, err
	}
	copied := filepath.Join(scratch, datadir.MonDir)
	if err := copyPrivate(copied, old.File(datadir.MonDir)); err != nil {
		return nil, err
	}
	// With a throwaway authority, the copy cannot talk to old monitors that still run.
	ca, err := pki.NewCA(conf.FSID)
	if err != nil {
		return nil, err
	}
	if err := saveIssued(ca, pki.Identity{Role: pki.Mon, Name: conf.Name}, scratch); err != nil {
		return nil, err
	}
	m, err := mon.Open(ctx, mon.Options{
		Dir: copied, FSID: conf.FSID, Cluster: true, Log: log, Peer: &mon.Peer{Name: conf.Name, Addr: peerAddr, TLS: scratch, Alone: true},
	})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	return m.Contents(ctx)
}

// copyPrivate copies a tree, with directories that only their owner can open.
func copyPrivate(to, from string) error {
	if err := errors.Join(os.MkdirAll(to, 0o700), os.CopyFS(to, os.DirFS(from))); err != nil {
		return err
	}
	return filepath.WalkDir(to, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return err
		}
		return os.Chmod(path, 0o700)
	})
}
