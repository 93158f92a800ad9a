// Package stack assembles the client side of a store: the client, encryption,
// the disk cache and the file layer. Mounts, S3 gateways, admin commands and the
// client library all open a store through Open, on a single node and in a cluster.
//
// Programs that only need files should use package mailstore instead.
package stack

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"sync/atomic"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/diskcache"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/pool/layer"
	"pillarbox/objstore/pool/poolconf"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/tier"
)

// Backend is what a Stack runs on: a Cluster, or an OSD in this process.
type Backend struct {
	Map     *objstore.Map
	Session uint64
	OSDs    client.Router

	// Follow subscribes to new cluster maps. It is nil for a single-node store,
	// which has no other clients and therefore needs no leases.
	Follow func(apply func(*objstore.Map))

	// Pools opens external pools and counts their requests in Metrics. If it is
	// nil, Open uses Options.Pools.
	Pools   poolconf.Opener
	Metrics *layer.Metrics

	// Monitors may be nil for a Stack that encrypts no existing accounts.
	Monitors monapi.Sender

	cluster *Cluster // guards the deletions in Options.Pools
}

// Options configure Open. The zero value is valid.
type Options struct {
	KeyFile string         // the master keys of encrypted accounts
	Pools   poolconf.Files // credentials of external pools
	Cache   CacheOptions

	DirSync      bool          // every change waits for stable storage
	DirtyPerFile int64         // bytes that one file may buffer; 0 for the default
	Timeout      time.Duration // of one operation with its retries; 0 for 30 s
	Idle         time.Duration // after which the lease on an unused account ends; 0 for 10 min
	Settle       time.Duration // after which a dead mount's mkdir or rmdir of an account is completed; 0 for 5 min

	// MetadataOnly is for short admin commands. The stack then takes no leases,
	// so that mail hosts never wait for it, and leaves external pools alone.
	MetadataOnly bool

	// Resume continues the session of a suspended Stack. The new one contacts no OSD until
	// Client.Reclaim, and so does not check the key file.
	Resume *Session

	// Program, if it has a Kind, is how Connect presents this process to 'pillarbox client ls'.
	Program monapi.Program

	Log *slog.Logger
}

// Stack is an open store. Each layer uses the one before it.
type Stack struct {
	Client *client.Client
	Store  *seal.Store // the client with encryption
	FS     *cachefs.FS

	Cache    *diskcache.Cache // nil without CacheOptions.Dir
	Memory   Memory
	OpenPool poolconf.Opener
	Pools    *layer.Metrics

	cluster   *Cluster // set by Connect
	tier      *tier.Worker
	keys      *seal.KeyWatch
	encrypter *tier.Encrypter
	postponed atomic.Bool // see Encrypt
	monitors  monapi.Sender
	log       *slog.Logger
}

// cachefs discovers leases and locks by type assertion, and would silently run without them.
var (
	_ cachefs.Leaser = (*seal.Store)(nil)
	_ cachefs.Locker = (*seal.Store)(nil)
)

// Connect dials a cluster and opens a Stack that owns the connection.
func Connect(ctx context.Context, confDir string, opt Options) (*Stack, error) {
	if opt.Log == nil {
		opt.Log = slog.Default()
	}
	c, err := dial(ctx, confDir, opt.Log, opt.Resume)
	if err != nil {
		return nil, err
	}
	c.Describe(opt.Program)
	if opt.KeyFile == "" && opt.Program.Kind != "" { // spares the first CheckKeys a new watch of the map
		c.Member.Mons.ReportKeys(objstore.KeyState{})
	}
	s, err := Open(ctx, c.Backend(), opt)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	s.cluster = c
	return s, nil
}

// Cluster returns the connection that Connect made, or nil.
func (s *Stack) Cluster() *Cluster { return s.cluster }

// Open assembles a Stack. It refuses a key file that belongs to another store,
// because accounts created with it would be unreadable on other hosts. ctx
// bounds only the call.
func Open(ctx context.Context, b Backend, opt Options) (_ *Stack, err error) {
	if opt.Log == nil {
		opt.Log = slog.Default()
	}
	s := &Stack{OpenPool: b.Pools, Pools: b.Metrics, monitors: b.Monitors, log: opt.Log}
	if b.Pools == nil {
		s.Pools = layer.NewMetrics()
		s.OpenPool = opt.Pools.Opener(b.Map.FSID, s.Pools)
		if b.cluster != nil {
			s.OpenPool = b.cluster.Opener(opt.Pools, opt.KeyFile, s.Pools, func() *objstore.Map { return s.Client.Map() })
		}
	}
	if s.Memory, err = opt.Cache.Shares(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = fault.Opening(errors.Join(err, s.Close()))
		}
	}()
	if err := s.openClient(ctx, b, opt); err != nil {
		return nil, err
	}
	if s.Store, err = seal.New(s.Client, opt.KeyFile, opt.Log); err != nil {
		return nil, err
	}
	s.Store.FollowMap(s.Client.Map)
	s.keys = s.Store.WatchKeys()
	if err := s.openFS(ctx, b, opt); err != nil {
		return nil, err
	}
	s.tier = s.newTierWorker(b, opt)
	s.encrypter = tier.NewEncrypter(s.newTierWorker(b, opt), s.prepareConversion)
	s.Store.OnMove(s.encrypter.Wake)
	if b.Follow != nil && !opt.MetadataOnly {
		s.FS.SetKernel(cachefs.NoKernel{}) // a mount replaces it
		s.Client.SetWatcher(s.Store.Watcher(s.FS))
	}
	if opt.KeyFile != "" && opt.Resume == nil {
		if err := s.Store.Fits(ctx); errors.Is(err, objstore.NoKey) {
			return nil, fmt.Errorf("%s is not the key file of this store: %w", opt.KeyFile, err)
		}
	}
	return s, nil
}

// OpenChunks returns only a client, for copying chunks as they are stored over a slow link.
// Follow must pass new cluster maps to it, and replaces b.Follow.
func OpenChunks(ctx context.Context, b Backend, opt Options, follow func(*client.Client)) (*client.Client, error) {
	return client.New(ctx, b.Map, b.Session, b.OSDs, client.Options{
		Log: opt.Log, Outside: b.Pools, Timeout: opt.Timeout, Attempt: opt.Timeout / 2, Follow: follow,
		Hedge: opt.Timeout, Empty: math.MaxInt64, // a second read would share the link, and mail hosts delete
	})
}

func (s *Stack) openClient(ctx context.Context, b Backend, opt Options) (err error) {
	o := client.Options{
		Log: opt.Log, Timeout: opt.Timeout, Idle: opt.Idle, Settle: opt.Settle, Cache: s.Memory.Metadata,
		// Store is set before the first account is created or written.
		Found: func(ctx context.Context, vol objstore.VolumeID, parent objstore.Ino) ([]objstore.Change, error) {
			return s.Store.Found(ctx, vol, parent)
		},
		Sealed: func(ctx context.Context, vol objstore.VolumeID) (bool, error) { return s.Store.Sealed(ctx, vol) },
	}
	if opt.Resume != nil {
		o.Resume = opt.Resume.Client
	}
	if !opt.MetadataOnly {
		o.Outside = s.OpenPool
	}
	if b.Follow != nil {
		o.Follow = func(c *client.Client) { b.Follow(c.SetMap) }
		if o.Host, err = os.Hostname(); err != nil {
			return fmt.Errorf("get the host name: %w", err)
		}
	}
	s.Client, err = client.New(ctx, b.Map, b.Session, b.OSDs, o)
	return err
}

func (s *Stack) openFS(ctx context.Context, b Backend, opt Options) (err error) {
	o := cachefs.Options{
		DirSync: opt.DirSync, DirtyMax: s.Memory.Dirty, DirtyPerFile: opt.DirtyPerFile, BodyMax: s.Memory.Bodies,
		Local: s.uncached, Ahead: opt.Cache.Ahead, Quotas: s.Client.Quotas, Session: b.Session, HoldsLock: s.Client.HoldsLock, Log: opt.Log, Base: ctx,
		PurgeLockFile: s.Client.PurgeLockFile,
		LoadFiles:     s.Client.LoadFiles,
		Group:         func(v objstore.VolumeID) uint32 { return s.Client.Map().Group(v) },
	}
	if opt.Cache.Dir != "" {
		if b.Follow == nil && !b.Map.HasOutside() {
			return fault.Usage.Errorf("--cache-dir: the store has no external pool (--pool), so all bodies are already local; omit --cache-dir")
		}
		disk := opt.Cache.disk(b.Map.FSID, s.Memory, opt.Log)
		disk.Founder = b.Map.Founder
		if s.Cache, err = diskcache.Open(disk); err != nil {
			return err
		}
		o.Bodies = s.Store.Bodies(s.Cache, s.uncached)
	} else if b.Follow == nil { // most small bodies of a single node are local
		o.Ahead = 0
	}
	s.FS, err = cachefs.New(s.Store, o)
	return err
}

// Close flushes buffered writes to stable storage and closes every layer.
func (s *Stack) Close() error {
	var errs []error
	if s.FS != nil {
		if err := s.FS.Close(); err != nil {
			errs = append(errs, fmt.Errorf("flush: %w", err))
		}
	}
	if s.Client != nil {
		if err := s.Client.Close(); err != nil {
			errs = append(errs, fmt.Errorf("close the client: %w", err))
		}
	}
	if s.Cache != nil {
		errs = append(errs, s.Cache.Close())
	}
	if s.cluster != nil {
		errs = append(errs, s.cluster.Close())
	}
	return errors.Join(errs...)
}
