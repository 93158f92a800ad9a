package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"pillarbox/mon/monrpc"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// A configuration directory is what a member of a cluster knows to begin with:
// its credentials (package pki) and cluster.json.
const (
	clusterFile = "cluster.json"
	defaultConf = "/etc/pillarbox"
)

// clusterConf is cluster.json.
type clusterConf struct {
	Format int      `json:"format"`
	FSID   string   `json:"fsid"`
	Name   string   `json:"name"` // as the certificate has it
	Mons   []string `json:"mons"` // addresses to begin with; the map has them all
	// Of an OSD:
	OSD  *int   `json:"osd,omitempty"`
	UUID string `json:"uuid,omitempty"`
	// Founded says that the placement groups were made here, so that an empty
	// database is a loss and not the first start.
	Founded bool `json:"founded,omitempty"`
	// Starts is how many starts the monitors have heard of; Run the word of one that they may not have.
	Starts uint64 `json:"starts,omitempty"`
	Run    string `json:"run,omitempty"`
	// Running is set from a start to an end in good order: what tells the directory from a copy.
	Running string `json:"running,omitempty"`
	Epoch   uint64 `json:"epoch,omitempty"` // of the newest cluster map it was told
	// Of a monitor and an OSD:
	Addr string `json:"addr,omitempty"` // where it serves
	// Of a monitor:
	PeerAddr string `json:"peer_addr,omitempty"` // where it hears the others
	Initial  string `json:"initial,omitempty"`   // the members when it joined
}

const confFormat = 1

func readConf(dir string) (*clusterConf, error) {
	name := filepath.Join(dir, clusterFile)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, failure(exitForeign, "%s is not configured for a cluster: %s is missing; run 'pillarbox join' or 'pillarbox init'", dir, clusterFile)
	}
	if err != nil {
		return nil, err
	}
	c := &clusterConf{}
	if err := json.Unmarshal(b, c); err != nil {
		return nil, failure(exitDamaged, "%s is damaged: %w", name, err)
	}
	if c.Format = baseFormat(c.Format, confFormat); c.Format > confFormat {
		return nil, failure(exitNewer, "%s has format %d, but this version supports up to %d; use a newer Pillarbox", name, c.Format, confFormat)
	}
	return c, nil
}

// save writes cluster.json, whole or not at all.
func (c *clusterConf) save(dir string) (err error) {
	c.Format = confFormat
	stored := *c
	if stored.Format, err = storedFormat(dir, c.Format); err != nil {
		return err
	}
	b, err := json.MarshalIndent(stored, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return replaceFile(filepath.Join(dir, clusterFile), append(b, '\n'))
}

// replaceFile puts a file in place, durably.
func replaceFile(name string, b []byte) error {
	tmp := name + ".tmp"
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(tmp, name); err != nil {
		return err
	}
	d, err := os.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// member is somebody of a cluster with what it needs to speak to the others.
type member struct {
	dir  string
	conf *clusterConf
	tls  *tls.Config
	mons *monrpc.Client
	self objstore.OSDInfo // of an OSD: what it announces
}

// openMember reads a configuration directory.
func openMember(dir string, log *slog.Logger) (*member, error) {
	conf, err := readConf(dir)
	if err != nil {
		return nil, err
	}
	cfg, err := pki.Open(dir)
	if err != nil {
		return nil, err
	}
	mons, err := monrpc.NewClient(conf.Mons, cfg, log)
	if err != nil {
		return nil, failure(exitDamaged, "%s: %w", filepath.Join(dir, clusterFile), err)
	}
	return &member{dir: dir, conf: conf, tls: cfg, mons: mons}, nil
}

// renew asks for a new certificate when the end of the old one is near.
func (mem *member) renew(ctx context.Context) error {
	return pki.Renew(mem.dir, func(request []byte) ([]byte, error) { return mem.mons.Renew(ctx, request) })
}

// renewEvery is how often a daemon looks whether its certificate is to be renewed.
const renewEvery = time.Hour

// keepRenewing calls renew now and then until ctx ends, and tell with why it fails, or nothing.
func keepRenewing(ctx context.Context, renew func(context.Context) error, log *slog.Logger, tell func(why string)) {
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	for {
		why := ""
		if err := renew(ctx); err != nil && ctx.Err() == nil {
			log.Error("the certificate cannot be renewed; peers will reject this process when it expires", "err", err)
			why = err.Error()
		}
		tell(why)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// learn keeps the monitors' addresses for the next start, and an OSD which map it goes by.
func (mem *member) learn(m *objstore.Map, log *slog.Logger) {
	addrs, newer := monAddrs(m), mem.conf.OSD != nil && m.Epoch > mem.conf.Epoch
	if len(addrs) == 0 || slices.Equal(addrs, mem.conf.Mons) && !newer {
		return
	}
	mem.conf.Mons = addrs
	if newer {
		mem.conf.Epoch = m.Epoch
	}
	if err := mem.conf.save(mem.dir); err != nil {
		log.Warn("cannot save the monitor addresses", "dir", mem.dir, "err", err)
	}
}

func confFlag() cli.Flag {
	return &cli.StringFlag{Name: "conf", Value: defaultConf, EnvVars: []string{"PILLARBOX_CONF"}, Usage: "configuration `DIR` with the cluster's client or admin credentials"}
}

// monAddrs are the addresses of the monitors that have one.
func monAddrs(m *objstore.Map) (addrs []string) {
	for _, mon := range m.Mons {
		if mon.Addr != "" {
			addrs = append(addrs, mon.Addr)
		}
	}
	return addrs
}
