package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"pillarbox/cmd/internal/datadir"
	"pillarbox/mon"
	"pillarbox/mon/member"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// InitOptions configure InitCluster.
type InitOptions struct {
	Dir, AdminDir  string // to create for the first monitor and for the admin
	Name           string // of the monitor, without "mon."
	Addr, PeerAddr string
	VolumeDepth    int

	NoTrash, NoCompression bool // together, they leave the map readable for the first release

	From, OSDAddr string // a stopped single-node store that becomes the first OSD, and its address

	Log *slog.Logger
}

// NewCluster describes what InitCluster created.
type NewCluster struct {
	FSID   string
	OSDDir string // of osd.0, with InitOptions.From
}

// InitCluster creates a cluster's certificate authority, first monitor and admin credentials.
func InitCluster(ctx context.Context, opt InitOptions) (c NewCluster, err error) {
	id := pki.Identity{Role: pki.Mon, Name: "mon." + opt.Name}
	if err := id.Check(); err != nil {
		return c, fault.Usage.Errorf("%w", err)
	}
	if opt.PeerAddr, err = peerAddress(opt.Addr, opt.PeerAddr); err != nil {
		return c, err
	}
	for _, dir := range []string{opt.Dir, opt.AdminDir} {
		if err := member.CheckUnused(dir); err != nil {
			return c, err
		}
	}
	d := &datadir.Dir{Path: opt.Dir}
	if d.Has(datadir.MonDir) {
		return c, fault.Foreign.Errorf("%s already holds a monitor or files from a failed init: use an empty directory", opt.Dir)
	}
	monOpt := mon.Options{
		Dir: d.File(datadir.MonDir), FSID: mon.NewFSID(), Cluster: true, VolumeDepth: opt.VolumeDepth, Log: opt.Log,
		Peer: &mon.Peer{Name: id.Name, Addr: opt.PeerAddr, TLS: opt.Dir}, Compress: !opt.NoCompression,
	}
	if !opt.NoTrash {
		monOpt.TrashRetention = objstore.DefaultTrashRetention
	}
	var from *conversion
	if opt.From != "" {
		if from, err = beginConversion(ctx, opt); err != nil {
			return c, err
		}
		defer func() { err = errors.Join(err, from.dir.Unlock()) }()
		monOpt.Seed, monOpt.FSID, monOpt.VolumeDepth = from.seed, from.seed.Map.FSID, from.seed.Map.VolumeDepth
	}
	m, err := firstMonitor(ctx, id, monOpt)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, m.Close()) }()
	if err := m.Announce(ctx, objstore.MonInfo{Name: id.Name, Addr: opt.Addr}); err != nil {
		return c, err
	}
	c.FSID = monOpt.FSID
	base := member.Conf{FSID: c.FSID, Mons: []string{opt.Addr}}
	own := base
	own.Name, own.Addr, own.PeerAddr = id.Name, opt.Addr, opt.PeerAddr
	if err := own.Save(opt.Dir); err != nil {
		return c, err
	}
	if err := issue(ctx, m, pki.Identity{Role: pki.Admin, Name: "admin"}, opt.AdminDir); err != nil {
		return c, err
	}
	admin := base
	admin.Name = "admin"
	if err := admin.Save(opt.AdminDir); err != nil || from == nil {
		return c, err
	}
	if c.OSDDir, err = from.dir.Path, from.finish(ctx, m, base, opt.OSDAddr); err != nil {
		return c, fmt.Errorf("convert %s to an OSD: %w", c.OSDDir, err)
	}
	return c, nil
}

// firstMonitor creates the authority, because the monitor needs a certificate to start.
func firstMonitor(ctx context.Context, id pki.Identity, opt mon.Options) (*mon.Monitor, error) {
	ca, err := pki.NewCA(opt.FSID)
	if err != nil {
		return nil, err
	}
	creds, err := mon.IssueBy(ca, id)
	if err != nil {
		return nil, err
	}
	if err := creds.Save(opt.Peer.TLS); err != nil {
		return nil, err
	}
	m, err := mon.Open(ctx, opt)
	if err != nil {
		return nil, err
	}
	if err = m.KeepCA(ctx, ca); err == nil && opt.Seed != nil {
		err = m.KeepS3(ctx, opt.Seed.S3)
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return m, nil
}

func issue(ctx context.Context, m *mon.Monitor, id pki.Identity, dir string) error {
	creds, err := m.Issue(ctx, id)
	if err != nil {
		return err
	}
	return creds.Save(dir)
}
