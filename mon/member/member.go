// Package member manages the directory that makes a daemon, mail host or admin
// a member of a cluster: its credentials (package pki) and cluster.json.
// Errors carry a fault.Class.
package member

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// DefaultDir is where a mail host or admin keeps its credentials.
const DefaultDir = "/etc/pillarbox"

// Member is an opened directory, with a client for the monitors.
type Member struct {
	Dir  string
	Conf *Conf // Learn changes it
	TLS  *tls.Config
	Mons *monrpc.Client

	log *slog.Logger
}

// Open reads a member's directory. It does not contact the monitors yet.
func Open(dir string, log *slog.Logger) (*Member, error) {
	conf, err := ReadConf(dir)
	if err != nil {
		return nil, err
	}
	cfg, err := pki.Open(dir)
	if err != nil {
		return nil, err
	}
	addrs := conf.Mons
	// A monitor that has joined lists only the earlier ones, which may be gone.
	if conf.PeerAddr != "" && conf.Addr != "" && !slices.Contains(addrs, conf.Addr) {
		addrs = append([]string{conf.Addr}, addrs...)
	}
	mons, err := monrpc.NewClient(addrs, cfg, log)
	if err != nil {
		return nil, fault.Damaged.Errorf("%s: %w", filepath.Join(dir, ConfFile), err)
	}
	if conf.Addr == "" && conf.OSD == nil { // 'host renumber' restarts daemons, but not mounts
		mons.SetAddressSource(func() []string {
			if current, err := ReadConf(dir); err == nil {
				return current.Mons
			}
			return nil
		})
	}
	return &Member{Dir: dir, Conf: conf, TLS: cfg, Mons: mons, log: log}, nil
}

// Close disconnects from the monitors.
func (m *Member) Close() error { return m.Mons.Close() }

// Save writes Conf.
func (m *Member) Save() error { return m.Conf.Save(m.Dir) }

// Learn saves the monitors' addresses for the next start. An OSD also saves the map's epoch.
func (m *Member) Learn(cm *objstore.Map) {
	addrs, newer := monAddrs(cm), m.Conf.OSD != nil && cm.Epoch > m.Conf.Epoch
	if len(addrs) == 0 || slices.Equal(addrs, m.Conf.Mons) && !newer {
		return
	}
	m.Conf.Mons = addrs
	if newer {
		m.Conf.Epoch = cm.Epoch
	}
	if err := m.Save(); err != nil {
		m.log.Warn("cannot save the monitor addresses", "dir", m.Dir, "err", err)
	}
}

// Watch calls Learn and then apply with each new cluster map, until ctx ends.
func (m *Member) Watch(ctx context.Context, apply func(*objstore.Map) error) {
	m.Mons.Watch(ctx, func(cm *objstore.Map) {
		m.Learn(cm)
		if err := apply(cm); err != nil {
			m.log.Error("cannot apply the cluster map", "epoch", cm.Epoch, "err", err)
		}
	})
}

func monAddrs(cm *objstore.Map) (addrs []string) {
	for _, mon := range cm.Mons {
		if mon.Addr != "" {
			addrs = append(addrs, mon.Addr)
		}
	}
	return addrs
}

// Renew requests a new certificate if the current one is close to expiry.
func (m *Member) Renew(ctx context.Context) error {
	return pki.Renew(m.Dir, func(request []byte) ([]byte, error) { return m.Mons.Renew(ctx, request) })
}

// KeepRenewing calls renew hourly until ctx ends. After each attempt it calls
// report with the error's text, or with "".
func KeepRenewing(ctx context.Context, renew func(context.Context) error, log *slog.Logger, report func(failure string)) {
	tick := time.NewTicker(time.Hour)
	defer tick.Stop()
	for {
		failure := ""
		if err := renew(ctx); err != nil && ctx.Err() == nil {
			log.Error("the certificate cannot be renewed; peers will reject this process when it expires", "err", err)
			failure = err.Error()
		}
		report(failure)
		if wait.For(ctx, tick.C) != nil {
			return
		}
	}
}

// Join exchanges a token for credentials and saves them in dir. An OSD describes
// itself in o. Daemons put their addresses in conf; Join fills in the rest.
func Join(ctx context.Context, dir string, t pki.Token, o objstore.OSDInfo, conf Conf) (*Conf, error) {
	if err := checkWritable(dir); err != nil { // before the token is used up
		return nil, err
	}
	j, err := monrpc.Join(ctx, t, o, conf.PeerAddr)
	if err != nil {
		return nil, err
	}
	conf.FSID, conf.Name, conf.Mons, conf.Initial = j.Map.FSID, j.Identity.Name, monAddrs(j.Map), j.Initial
	if j.OSD >= 0 {
		conf.OSD, conf.UUID = &j.OSD, o.UUID
	}
	if len(conf.Mons) == 0 {
		conf.Mons = t.Addrs
	}
	if err := j.Credentials.Save(dir); err != nil {
		return nil, err
	}
	if err := conf.Save(dir); err != nil {
		return nil, fmt.Errorf("save the configuration: %w", err)
	}
	return &conf, nil
}
