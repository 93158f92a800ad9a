package shipping

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

// A restored copy or a clone of a store remembers the original's backup locations, and has their
// credentials. Every location is therefore opened behind a gate, which only this package can open:
//
//	Backup       after locationBook.admit
//	Writer.Open  if the store has written the location's last backup; if it cannot know, after Guarded.Settle
//	PruneBackups for deletions only; it acts for an admin who names the location, and for no store
//
// Anyone may request a repair, which changes no backup. Shipped data has its own guard, ship.Guard.

// access says which writes a gate lets through to a backup location.
type access int

const (
	asReader access = iota
	asPruner
	asOwner
)

var errNotAdmitted = fmt.Errorf("this command may only read the backup location: %w", objstore.NotPermitted)

type gate struct {
	location pool.Store // the whole of it, without the gate
	access   access     // set before the first write
	refusal  error      // replaces errNotAdmitted

	lacksBackups atomic.Bool
}

// pass takes an empty name for a deletion.
func (g *gate) pass(ctx context.Context, name string) error {
	prunes := name == "" || ship.IsWrittenByPrune(name)
	isEntitled := g.access == asOwner || g.access == asPruner && prunes
	if isEntitled || ship.IsRepairRequest(name) {
		return nil
	}
	if !g.lacksBackups.Load() {
		holds, err := ship.HoldsBackups(ctx, g.location)
		if err != nil {
			return err
		}
		g.lacksBackups.Store(!holds)
	}
	if g.lacksBackups.Load() && !ship.BeginsBackups(name) {
		return nil
	}
	return cmp.Or(g.refusal, errNotAdmitted)
}

// guard puts the gate before each directory of a location.
func (g *gate) guard(open Opener) Opener {
	return func(ctx context.Context, dir string) (pool.Store, error) {
		store, err := open(ctx, dir)
		if err != nil {
			return nil, err
		}
		return gated{store, g, pool.Below(dir)}, nil
	}
}

type gated struct {
	pool.Store
	gate   *gate
	prefix string
}

func (s gated) Put(ctx context.Context, name string, data []byte) error {
	if err := s.gate.pass(ctx, s.prefix+name); err != nil {
		return err
	}
	return s.Store.Put(ctx, name, data)
}

func (s gated) Create(ctx context.Context, name string, data []byte) error {
	if err := s.gate.pass(ctx, s.prefix+name); err != nil {
		return err
	}
	return s.Store.Create(ctx, name, data)
}

func (s gated) Delete(ctx context.Context, names []string) error {
	if err := s.gate.pass(ctx, ""); err != nil {
		return err
	}
	return s.Store.Delete(ctx, names)
}

// isOwn reports whether the store, or its other site, is the last one that has written to the location.
func (r locationRecord) isOwn(cm *objstore.Map, mark ship.Mark) bool {
	writer := cmp.Or(r.Store, mark.FSID)
	return writer == cm.FSID || writer != "" && writer == cm.Site.Peer
}

// machineFile has an ID that a hypervisor changes when it clones a machine.
const machineFile = "/sys/class/dmi/id/product_uuid"

// placeOf tells a single-node store from its clone on another machine or in another directory.
func placeOf(dir string) string {
	host, _ := os.Hostname() // the rest then decides
	if id, err := os.ReadFile(machineFile); err == nil {
		return fmt.Sprintf("%s:%s on machine %s", host, dir, bytes.TrimSpace(id))
	}
	return host + ":" + dir
}

// origin says where the last backup of a cluster has run. An idle clone has the original's bookmark,
// and so differs only in its machines or its addresses.
type origin struct {
	Machine  string `json:"machine"`
	Monitors string `json:"monitors,omitempty"`
}

func originOf(cm *objstore.Map) origin {
	var addresses []string
	for _, m := range cm.Mons {
		addresses = append(addresses, m.Addr)
	}
	return origin{Machine: placeOf(""), Monitors: strings.Join(slices.Sorted(slices.Values(addresses)), " ")}
}

// doubt returns "" only on the machine that has written the backup. A cluster's other hosts cannot tell whether they were cloned.
func (o origin) doubt(here origin) string {
	switch {
	case o == origin{}:
		return "an older release has written the last backup there"
	case o.Machine != here.Machine:
		return "another machine has written the last backup there"
	case o.Monitors != here.Monitors:
		return "the monitors had other addresses at the last backup there"
	}
	return ""
}

// WhyNotWriter says why a store may not change a location outside a backup. Its result is empty if the store may.
// The mark must have been read before the call. DataDir is "" for a cluster.
func WhyNotWriter(ctx context.Context, c *client.Client, dataDir string, mark ship.Mark) (why adminapi.NotWriter, _ error) {
	var r locationRecord
	if err := readRootAttr(ctx, c, locationPrefix+mark.ID, &r); err != nil {
		return why, err
	}
	switch {
	case !r.isOwn(c.Map(), mark):
		why.Refusal = "the location belongs to another store, of which this one is a copy; if that store is gone, continue its backups with --adopt"
	case !r.Bookmark.Includes(mark.Bookmark):
		why.Refusal = "another copy of this store has written the last backup there, or this store has gone back in time"
	case dataDir == "":
		why.Doubt = r.Origin.doubt(originOf(c.Map()))
	case r.Place != "" && r.Place != placeOf(dataDir):
		why.Refusal = fmt.Sprintf("the store in %s has written the last backup there, and this one may be its clone; if the store has moved, run a backup", r.Place)
	}
	return why, nil
}

// Writer is a running store that wants to change a backup location outside a backup.
type Writer struct {
	whyNot func(context.Context, ship.Mark) (adminapi.NotWriter, error)
}

// WriterOf takes the client of a store. DataDir is "" for a cluster.
func WriterOf(c *client.Client, dataDir string) Writer {
	return Writer{func(ctx context.Context, mark ship.Mark) (adminapi.NotWriter, error) {
		return WhyNotWriter(ctx, c, dataDir, mark)
	}}
}

// WriterAt asks the process of a mount.
func WriterAt(mount adminapi.Target) Writer {
	return Writer{func(ctx context.Context, mark ship.Mark) (adminapi.NotWriter, error) {
		return adminapi.Unpack(adminapi.WhyNotWriter.Call(ctx, mount, mark))
	}}
}

// Guarded is a backup location as one store may use it.
type Guarded struct {
	*ship.Backups
	// Refusal says why the store may only read the location, or is nil. Each write fails with it.
	Refusal error
	// Doubt says why a cluster may be a clone, or is "". Each write fails until Settle.
	Doubt string

	location *location
}

// Open fails with NotFound if the location holds no backups.
func (w Writer) Open(ctx context.Context, path, keyFile string) (*Guarded, error) {
	l, err := openLocation(ctx, path)
	if err != nil {
		return nil, err
	}
	backups, err := OpenBackups(ctx, l.store, keyFile)
	if err != nil {
		return nil, err
	}
	why, err := w.whyNot(ctx, backups.Mark())
	switch {
	case err != nil:
		return nil, fmt.Errorf("check whose location it is: %w", err)
	case why.Refusal != "":
		l.gate.refusal = errors.New(why.Refusal)
	case why.Doubt == "":
		l.gate.access = asOwner
	}
	return &Guarded{backups, l.gate.refusal, why.Doubt, l}, nil
}

// Settle ends a Doubt with the admin's answer. It never lifts a Refusal.
func (g *Guarded) Settle(isOriginal bool) {
	switch {
	case g.Doubt == "":
	case isOriginal:
		g.location.gate.access = asOwner
	default:
		g.Refusal = errors.New("this cluster is a clone of the one that writes them")
		g.location.gate.refusal = g.Refusal
	}
	g.Doubt = ""
}
