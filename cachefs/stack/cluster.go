package stack

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"pillarbox/mon/member"
	"pillarbox/mon/monapi"
	"pillarbox/mon/monrpc"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
	"pillarbox/osd/osdrpc"
)

// Cluster is a session with a cluster's monitors and OSDs.
type Cluster struct {
	Member *member.Member
	Conns  *osdrpc.Conns
	Map    *objstore.Map // at the time of Dial

	session   uint64
	signature []byte
	log       *slog.Logger
	life      context.Context
	stop      context.CancelFunc
	tasks     sync.WaitGroup

	renewalFailure atomic.Pointer[string]
	guard          atomic.Pointer[ship.Guard]
}

// Dial connects to the cluster whose credentials are in confDir. ctx bounds only the call.
func Dial(ctx context.Context, confDir string, log *slog.Logger) (*Cluster, error) {
	return dial(ctx, confDir, log, nil)
}

// dial continues a session, or starts one if resume is nil.
func dial(ctx context.Context, confDir string, log *slog.Logger, resume *Session) (_ *Cluster, err error) {
	c := &Cluster{log: log}
	if c.Member, err = member.Open(confDir, log); err != nil {
		return nil, err
	}
	c.life, c.stop = context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		if err != nil {
			err = fault.Opening(errors.Join(err, c.Close()))
		}
	}()
	if c.Map, err = c.Member.Mons.Map(ctx); err != nil {
		return nil, err
	}
	if fsid := c.Member.Conf.FSID; c.Map.FSID != fsid {
		return nil, fault.Foreign.Errorf("%s belongs to cluster %s, but the monitors belong to cluster %s; check --conf", confDir, fsid, c.Map.FSID)
	}
	c.Map, err = monrpc.AwaitMigration(ctx, c.Map, c.Member.Mons.Map, log)
	if err != nil {
		return nil, err
	}
	if resume != nil {
		c.session, c.signature = resume.ID, resume.Signature
	} else if c.session, c.signature, err = c.Member.Mons.NewSession(ctx); err != nil {
		return nil, err
	}
	c.Conns = osdrpc.NewConns(osdrpc.Options{Self: -1, TLS: c.Member.TLS, Log: log, Signature: c.signature})
	if err := c.Conns.SetMap(c.Map); err != nil {
		return nil, err
	}
	return c, nil
}

// Describe sets how the monitors list this process; it adds the host name. Call it before Follow.
func (c *Cluster) Describe(p monapi.Program) {
	p.Host, _ = os.Hostname() // the monitors also record the address
	c.Member.Mons.Describe(p)
}

// Follow passes each new cluster map to apply and renews the certificate, until
// Close. Call it at most once. Open calls it for a Backend of this cluster.
func (c *Cluster) Follow(apply func(*objstore.Map)) {
	c.tasks.Go(func() {
		member.KeepRenewing(c.life, c.Member.Renew, c.log, func(failure string) { c.renewalFailure.Store(&failure) })
	})
	c.tasks.Go(func() {
		c.Member.Watch(c.life, func(m *objstore.Map) error {
			defer apply(m)
			return c.Conns.SetMap(m)
		})
	})
}

// RenewalFailure returns why the last attempt to renew the certificate failed, or "".
func (c *Cluster) RenewalFailure() string {
	if failure := c.renewalFailure.Load(); failure != nil {
		return *failure
	}
	return ""
}

// Backend returns the cluster as the backend of one Stack.
func (c *Cluster) Backend() Backend {
	return Backend{Map: c.Map, Session: c.session, OSDs: c.Conns, Follow: c.Follow, Monitors: c.Member.Mons.Command, cluster: c}
}

// Close disconnects. Close a Stack that uses the cluster first.
func (c *Cluster) Close() error {
	c.stop()
	c.tasks.Wait()
	var err error
	if c.Conns != nil {
		err = c.Conns.Close()
	}
	return errors.Join(err, c.Member.Close())
}
