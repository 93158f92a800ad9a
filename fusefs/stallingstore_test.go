package fusefs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"pillarbox/cachefs"
	"pillarbox/cachefs/storetest"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// stallingEnv makes the test's file server a cluster's mount of a stallingStore.
const stallingEnv = "FUSEFS_TEST_STALLING"

// stallingStore has the accounts alice, carol and bob. On command, it blocks one kind of call outside bob.
type stallingStore struct {
	*storetest.Store
	bob objstore.VolumeID

	mu       sync.Mutex
	kind     string        // of the calls that block
	released chan struct{} // closed when err is set
	err      error
	blocked  int // calls since the last command to stall
	spare    int // calls of that kind that pass first

	steps int  // until an outage begins; 0 if none is planned
	down  bool // all calls fail
}

func newStallingStore(ctx context.Context) (*stallingStore, error) {
	s, root := &stallingStore{Store: storetest.New()}, objstore.VolumeRoot(objstore.RootVolume)
	for _, name := range []string{"alice", "carol", "bob"} {
		res, err := s.Store.Apply(ctx, objstore.ReserveVolume{Parent: root, Name: name}, objstore.Committed)
		if err != nil {
			return nil, err
		}
		s.bob = res.Attr.Ino.Volume()
		for _, c := range []objstore.Change{
			objstore.InitVolume{Vol: s.bob, Parent: root, Mode: objstore.ModeDir | 0o755},
			objstore.AttachVolume{Vol: s.bob, Parent: root, Name: name},
		} {
			if _, err := s.Store.Apply(ctx, c, objstore.Committed); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

func (s *stallingStore) block(ctx context.Context, kind string, vol objstore.VolumeID) error {
	s.mu.Lock()
	if s.down {
		s.mu.Unlock()
		return objstore.Unavailable
	}
	released, blocks := s.released, kind == s.kind && vol != s.bob
	if blocks && s.spare > 0 {
		blocks, s.spare = false, s.spare-1
	}
	if blocks {
		s.blocked++
	}
	s.mu.Unlock()
	if !blocks {
		return nil
	}
	select {
	case <-released:
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.err
	case <-ctx.Done():
		return errors.Join(objstore.Unavailable, context.Cause(ctx))
	}
}

// step precedes and follows each change, sync and lock request.
func (s *stallingStore) step() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.steps > 0 {
		s.steps--
		s.down = s.steps == 0
	}
}

// Lock grants every request.
func (s *stallingStore) Lock(ctx context.Context, r locks.Request) (locks.Answer, error) {
	s.step()
	defer s.step()
	return locks.Answer{Granted: true}, s.block(ctx, "Lock", r.Ino.Volume())
}

func (*stallingStore) Locked(objstore.Ino) bool   { return false }
func (*stallingStore) LostLock(objstore.Ino) bool { return false }

// Apply blocks after the change, as a leader does that waits for another host. A failure changes nothing.
func (s *stallingStore) Apply(ctx context.Context, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	s.step()
	defer s.step()
	if err := s.block(ctx, "before change", c.Volume()); err != nil {
		return objstore.Result{}, err
	}
	if create, ok := c.(objstore.Create); ok && strings.HasPrefix(create.Name, racedPrefix) {
		if err := s.createFirst(ctx, create); err != nil {
			return objstore.Result{}, err
		}
	}
	res, err := s.Store.Apply(ctx, c, p)
	kind := strings.TrimPrefix(fmt.Sprintf("%T", c), "objstore.")
	return res, errors.Join(err, s.block(ctx, kind, c.Volume()))
}

// lateName is a name whose lookups end just after their limit.
const lateName = "late"

// racedPrefix begins the names that another host creates just before this one.
const racedPrefix = "raced"

func (s *stallingStore) createFirst(ctx context.Context, c objstore.Create) error {
	c.Uid, c.Mode = 0, objstore.ModeRegular|0o644
	res, err := s.Store.Apply(ctx, c, objstore.Committed)
	if err == nil {
		_, err = s.Store.Apply(ctx, objstore.SetAttr{Ino: res.Attr.Ino, Set: objstore.SetSize, Size: 3}, objstore.Committed)
	}
	return err
}

func (s *stallingStore) Lookup(ctx context.Context, dir objstore.Ino, name string) (objstore.Attr, error) {
	if err := s.block(ctx, "Lookup "+name, dir.Volume()); err != nil {
		return objstore.Attr{}, err
	}
	a, err := s.Store.Lookup(ctx, dir, name)
	if name == lateName {
		_ = wait.Sleep(ctx, 2*stallLimit) // the result stands, even if the mount has stopped waiting
	}
	if err != nil {
		return a, err
	}
	return s.GetAttr(ctx, a.Ino)
}

func (s *stallingStore) GetAttr(ctx context.Context, ino objstore.Ino) (objstore.Attr, error) {
	if ino.Volume() != objstore.RootVolume {
		if err := s.block(ctx, "account", ino.Volume()); err != nil {
			return objstore.Attr{}, err
		}
	}
	return s.Store.GetAttr(ctx, ino)
}

func (s *stallingStore) ReadDir(ctx context.Context, dir objstore.Ino, after uint64, most int, attrs bool) ([]objstore.DirEntry, error) {
	if err := s.block(ctx, "ReadDir", dir.Volume()); err != nil {
		return nil, err
	}
	return s.Store.ReadDir(ctx, dir, after, most, attrs)
}

func (s *stallingStore) Sync(ctx context.Context, vol objstore.VolumeID) error {
	s.step()
	defer s.step()
	return s.block(ctx, "Sync", vol)
}

// answer executes a command of the test.
func (s *stallingStore) answer(m *Mounted, command string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch verb, kind, _ := strings.Cut(command, " "); verb {
	case "stall":
		if s.kind != "" {
			close(s.released)
		}
		s.kind, s.released, s.err, s.blocked = kind, make(chan struct{}), nil, 0
	case "fail":
		if s.err = objstore.NoSpace; kind == "outage" {
			s.err = objstore.Unavailable
		} else if kind == "absent" {
			s.err = objstore.NotFound
		}
		fallthrough
	case "release":
		if s.kind != "" {
			s.kind = ""
			close(s.released)
		}
	case "spare":
		s.spare, _ = strconv.Atoi(kind)
	case "outage":
		s.steps, _ = strconv.Atoi(kind)
	case "recover":
		wasDown := s.down
		s.steps, s.down = 0, false
		return fmt.Sprint(wasDown)
	case "slow":
		stats := m.Stats()
		return fmt.Sprint(max(countStalled(stats.RenameLock), countStalled(stats.Ops["lookup"])))
	case "stalled":
		return fmt.Sprint(countStalled(m.Stats().Ops[kind]))
	case "forget":
		m.notifier.DropName(objstore.VolumeRoot(objstore.RootVolume), kind)
	case "blocked":
		return fmt.Sprint(s.blocked)
	case "restarts":
		return fmt.Sprint(m.Stats().Restarts)
	case "stalled-restarts":
		return fmt.Sprint(m.Stats().StalledRestarts)
	case "gated":
		return fmt.Sprint(m.gates.AnyClosed(func(uint64) bool { return true }))
	case "idle":
		return fmt.Sprint(m.raw.restarts.Idle() && m.raw.fs.Stats().OpenFiles == 0)
	}
	return "done"
}

// countStalled returns the number of requests that have reached stallLimit.
func countStalled(t Times) (n uint64) {
	for step, count := range t.Steps {
		if StepEnd(step) > stallLimit {
			n += count
		}
	}
	return n
}

// serveStalling is serve for a stallingStore.
func serveStalling(point string) error {
	ctx := context.Background()
	store, err := newStallingStore(ctx)
	if err != nil {
		return err
	}
	fs, err := cachefs.New(store, cachefs.Options{Base: ctx})
	if err != nil {
		return err
	}
	m, err := Mount(point, fs, Options{Source: "test-store", Base: ctx, Shared: true, ServeOnly: true})
	if err != nil {
		return err
	}
	fmt.Println("mounted")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		fmt.Println(store.answer(m, in.Text()))
	}
	store.answer(m, "release")
	return errors.Join(m.Disconnect(), fs.Close())
}
