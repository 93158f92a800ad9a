// Package admin is the one way in which the command line and the dashboard reach a
// running store. Open takes a mount point, a data directory or a cluster's credentials,
// and decides once whether requests go to a process's admin socket or to the monitors.
//
// The operations are declared beside their servers: those of the monitors in
// internal/mon, and those of the admin socket in package adminapi.
package admin

import (
	"context"
	"errors"
	"log/slog"

	"pillarbox/cmd/internal/adminapi"
	"pillarbox/cmd/internal/datadir"
	"pillarbox/internal/fusefs/mountpoint"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

// Selector names a store. Set at most one of Point, Path and Data. Without them, the
// store is the cluster of Conf.
type Selector struct {
	Point string // a mount point; Open sends no request to its file system, which may hang
	Path  string // any path on a mount; it need not exist
	Data  string // the directory of a single-node store or a log shipper

	// Conf holds a cluster's credentials. A cluster's mount uses them if ConfGiven is
	// set or they are an admin's of the same cluster, and its own credentials otherwise.
	Conf      string
	ConfGiven bool

	Log *slog.Logger
}

// backend is what differs between a single-node store and a cluster.
type backend interface {
	command(ctx context.Context, words []string, options map[string]string, answer any) error
	status(ctx context.Context) (*mon.Status, error)
	// withTree calls fn with a client whose commands may read the file tree.
	withTree(ctx context.Context, fn func(mon.S3Client) error) error
	close() error
}

// Store is a store that an admin has named. It is safe for concurrent use.
type Store struct {
	backend
	process adminapi.Target // nil if only a cluster's credentials were given
	cluster *cluster        // nil for a single-node store
}

// Open finds a store. It connects to nothing yet.
func Open(sel Selector) (*Store, error) {
	var dir string
	var err error
	switch {
	case sel.Data != "" && sel.Point+sel.Path != "":
		return nil, fault.Usage.Errorf("a path on a mount cannot be combined with --data")
	case sel.Data != "":
		return openSingleNode(adminapi.Store(sel.Data)), nil
	case sel.Point != "":
		dir, err = mountpoint.DirOf(sel.Point)
	case sel.Path != "":
		dir, err = mountpoint.DirOfFile(sel.Path)
	default:
		return openCluster(sel, "", nil), nil
	}
	if err != nil {
		return nil, adminapi.NeedsRoot(err)
	}
	if conf, ok := datadir.ConfOfMount(dir); ok {
		return openCluster(sel, conf, adminapi.In(dir)), nil
	}
	return openSingleNode(adminapi.In(dir)), nil
}

// With opens a store for the duration of fn.
func With(ctx context.Context, sel Selector, fn func(*Store) error) error {
	s, err := Open(sel)
	if err != nil {
		return err
	}
	err = fn(s)
	if s.cluster != nil && ctx.Err() == nil {
		s.cluster.refresh(ctx)
	}
	return errors.Join(err, s.Close())
}

// Close disconnects from the store.
func (s *Store) Close() error { return s.close() }

// SingleNode reports whether the store runs in one process.
func (s *Store) SingleNode() bool { return s.cluster == nil }

// Command sends a command to the monitors, and decodes their response into answer,
// which may be nil. It is a mon.S3Client.
func (s *Store) Command(ctx context.Context, words []string, options map[string]string, answer any) error {
	return s.command(ctx, words, options, answer)
}

// WithTree calls fn with a client for the commands that also read the file tree.
func (s *Store) WithTree(ctx context.Context, fn func(mon.S3Client) error) error {
	return s.withTree(ctx, fn)
}

// Status returns the state of the whole store.
func (s *Store) Status(ctx context.Context) (*mon.Status, error) { return s.status(ctx) }

// Map returns the current cluster map.
func (s *Store) Map(ctx context.Context) (*objstore.Map, error) {
	cm := &objstore.Map{}
	return cm, s.Command(ctx, []string{"map"}, nil, cm)
}

// Process returns the process that was named by a path or a data directory. It returns
// false if only a cluster's credentials were given.
func (s *Store) Process() (adminapi.Target, bool) { return s.process, s.process != nil }

// Mount is Process, but finds this host's only mount of a cluster from its credentials.
func (s *Store) Mount() (adminapi.Target, error) {
	if s.process != nil {
		return s.process, nil
	}
	points, err := s.MountPoints()
	switch {
	case err != nil:
		return nil, err
	case len(points) == 0:
		return nil, fault.Usage.Errorf("no mount on this host belongs to the cluster of %s; give a MOUNTPOINT or --data", s.cluster.sel.Conf)
	case len(points) > 1:
		return nil, fault.Usage.Errorf("this host has several mounts of the cluster; give one as MOUNTPOINT: %q", points)
	}
	return adminapi.Mount(points[0]), nil
}

// MountPoints lists this host's live mounts of the store.
func (s *Store) MountPoints() (points []string, _ error) {
	belongs, err := s.ownsMount()
	if err != nil {
		return nil, err
	}
	live, err := mountpoint.Live()
	for _, point := range live {
		if dir, err := mountpoint.DirOf(point); err == nil && belongs(dir) {
			points = append(points, point)
		}
	}
	return points, err
}

// ownsMount returns a test of whether the mount whose process has locked dir belongs to the store.
func (s *Store) ownsMount() (func(dir string) bool, error) {
	if s.process != nil {
		own, err := s.process()
		return func(dir string) bool { return dir == own }, err
	}
	self, err := s.cluster.member()
	return func(dir string) bool {
		conf, ok := datadir.ConfOfMount(dir)
		return ok && clusterOf(conf) == self.Conf.FSID
	}, err
}
