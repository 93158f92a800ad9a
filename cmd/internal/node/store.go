// Package node opens a store on a mail host and serves it as a mount. One Store
// type and one serve loop cover both modes. A single-node store differs only in
// that it also runs the monitor, the OSD and log shipping (Local).
package node

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/frontend/image"
	"pillarbox/internal/host/datadir"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/osd/engine"
)

// StoreOptions select and configure a store.
type StoreOptions struct {
	Data string // the directory of a single-node store
	Conf string // a cluster's credentials; used if Data is empty

	Stack stack.Options // with a Log

	// For a single-node store.
	DBDir     string // see dbdir.Attach
	OSDMemory int64  // see osd.Options
	Ship      shipping.Options
	PackAfter time.Duration // 0 keeps small messages on the local disk

	mounted    bool           // not opened by a tool
	openInodes []objstore.Ino // in a mount that has outlived its previous worker
}

// Store is an open store.
type Store struct {
	*stack.Stack
	Local *Local // nil in a cluster

	Command   monapi.Sender // sends any command to the monitors
	latestMap func(context.Context) (*objstore.Map, error)

	unstarted      atomic.Pointer[error] // why a mount lacks some of its optional servers
	unskipped      atomic.Pointer[error] // why new mail may reuse the UIDs of lost mail
	strayHomes     atomic.Pointer[[]strayHome]
	images         *image.Tracker // nil unless mounted
	poolDamageFile string         // "" if the list is kept only in memory

	opt StoreOptions
	dir *datadir.Dir // to unlock in Close; may be nil
}

// Open opens an existing store without mounting it. A single-node store must be stopped.
func Open(ctx context.Context, opt StoreOptions) (*Store, error) {
	if opt.Data == "" {
		return open(ctx, nil, opt)
	}
	d, err := datadir.FindStore(opt.Data)
	if err != nil {
		return nil, err
	}
	if err := d.Lock(); err != nil {
		return nil, err
	}
	s, err := open(ctx, d, opt)
	if err != nil {
		return nil, errors.Join(err, d.Unlock())
	}
	s.dir = d
	return s, nil
}

// open opens a cluster, or the single-node store in d, which the caller has locked.
func open(ctx context.Context, d *datadir.Dir, opt StoreOptions) (s *Store, err error) {
	s = &Store{opt: opt}
	if opt.Data == "" {
		if s.Stack, err = stack.Connect(ctx, opt.Conf, opt.Stack); err != nil {
			return nil, err
		}
		mons := s.Cluster().Member.Mons
		s.Command, s.latestMap = mons.Command, mons.Map
		if d != nil {
			s.keepPoolDamage(d)
		}
		return s, nil
	}
	var backend stack.Backend
	if s.Local, backend, err = openLocal(ctx, d, opt); err != nil {
		return nil, err
	}
	s.Command, s.latestMap = s.Local.mon.Sender(), s.Local.mon.Map
	backend.Monitors = s.Command
	if s.Stack, err = stack.Open(ctx, backend, opt.Stack); err != nil {
		if damage := engine.MetadataDamage(err); damage != nil {
			err = fault.Opening(adviseRepair(damage))
		}
		return nil, errors.Join(err, s.Local.close(false))
	}
	s.keepPoolDamage(d)
	s.Local.stopFollowing = s.followMonitor(ctx)
	if opt.mounted {
		if err := s.noteCopy(ctx); err != nil {
			return nil, errors.Join(fault.Opening(adviseRepair(err)), s.Close())
		}
	}
	// Shipping starts after the key check, because it writes with the master key.
	if err := s.Local.start(ctx, s.Stack, backend.Session, opt); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if err := s.adoptLocalMap(ctx); err != nil { // the shipped log may have revealed a rollback
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close flushes and closes the store. Its mount must have ended.
func (s *Store) Close() error { return s.close(s.Stack.Close) }

// Suspend closes the store of a paused mount, and returns what its next worker needs.
func (s *Store) Suspend() (state *stack.State, err error) {
	err = s.close(func() (err error) {
		state, err = s.Stack.Suspend()
		return err
	})
	return state, err
}

func (s *Store) close(closeStack func() error) error {
	if s.Local == nil {
		return closeStack()
	}
	s.Local.stopFollowing()
	if s.Local.packer != nil {
		s.Local.packer.Close()
	}
	err := closeStack()
	err = errors.Join(err, s.Local.close(err == nil))
	if s.dir != nil {
		err = errors.Join(err, s.dir.Unlock())
	}
	return err
}

// adoptLocalMap makes a single-node store use its monitor's current map.
func (s *Store) adoptLocalMap(ctx context.Context) error {
	cm, err := s.latestMap(ctx)
	if err != nil {
		return err
	}
	s.Client.SetMap(cm)
	return s.Local.OSD.SetMap(cm)
}
