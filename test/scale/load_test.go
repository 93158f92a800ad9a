//go:build scale

package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
)

const (
	domains       = 100
	loadWorkers   = 256
	loadBatch     = 2000 // accounts per client session
	loadTries     = 5    // of a batch, because requests time out on an overloaded machine
	largeEvery    = 199  // one loaded message in so many goes to the data pool
	largeBodySize = 96 << 10
)

// size is the content of a store. Message m belongs to account m / perAccount.
type size struct{ accounts, perAccount int }

func domainName(account int) string  { return fmt.Sprintf("domain%d.example", account%domains) }
func accountName(account int) string { return fmt.Sprint("user", account) }

func messageName(m int) string {
	return fmt.Sprintf("%d.M%06dP4242.mail.example,S=%d:2,S", 1700000000+m, m%1000000, bodySize(m))
}

// bodySize is above objstore.InlineMax, so that every message has a chunk.
func bodySize(m int) int {
	if m%largeEvery == 0 {
		return largeBodySize
	}
	return 600 + m*7919%1400
}

// body returns n incompressible bytes.
func body(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rand.Uint32())
	}
	return b
}

// load grows a cluster to a size through the file layer that mounts use. It syncs
// once per batch of accounts, and continues a load that was interrupted.
func (c *cluster) load(s size) (grown bool) {
	loaded := size{perAccount: s.perAccount}
	if b, err := os.ReadFile(c.path("loaded")); !errors.Is(err, fs.ErrNotExist) {
		check(c.t, err)
		_, err = fmt.Sscan(string(b), &loaded.accounts, &loaded.perAccount)
		check(c.t, err)
	}
	if loaded.accounts > s.accounts || loaded.perAccount != s.perAccount {
		c.t.Fatalf("%s has %d accounts of %d messages; remove it or ask for that size", c.dir, loaded.accounts, loaded.perAccount)
	}
	l := loader{size: s, bodies: body(largeBodySize)}
	start := time.Now()
	for first := loaded.accounts; first < s.accounts; first += loadBatch {
		end := min(first+loadBatch, s.accounts)
		err := l.addBatch(c.t.Context(), c.conf(), first, end)
		for try := 1; try < loadTries && (errors.Is(err, objstore.Unavailable) || errors.Is(err, objstore.Fenced)); try++ {
			c.t.Logf("repeating a batch: %v", err)
			err = l.addBatch(c.t.Context(), c.conf(), first, end)
		}
		check(c.t, err)
		check(c.t, os.WriteFile(c.path("loaded"), fmt.Appendln(nil, end, s.perAccount), 0o600))
		c.t.Logf("loaded %d of %d accounts in %v, with %v of OSD CPU time", end, s.accounts,
			time.Since(start).Round(time.Second), cpuOf(c.t, c.osds[:]...).Round(time.Second))
	}
	return loaded != s
}

type loader struct {
	size
	files     *cachefs.FS
	placement *objstore.Map
	bodies    []byte
	domains   []objstore.Ino
}

func (l *loader) addBatch(ctx context.Context, conf string, first, end int) error {
	st, err := stack.Connect(ctx, conf, stack.Options{})
	if err != nil {
		return err
	}
	l.files, l.placement = st.FS, st.Client.Map()
	return errors.Join(l.addAccounts(ctx, first, end), st.Close())
}

func (l *loader) addAccounts(ctx context.Context, first, end int) error {
	for len(l.domains) < domains {
		dir, err := l.mkdir(ctx, objstore.VolumeRoot(objstore.RootVolume), domainName(len(l.domains)))
		if err != nil {
			return err
		}
		l.domains = append(l.domains, dir)
	}
	homes := make([]home, end-first)
	err := inParallel(ctx, len(homes), func(i int) (err error) {
		homes[i].account = first + i
		homes[i].dir, err = l.mkdir(ctx, l.domains[(first+i)%domains], accountName(first+i))
		return err
	})
	if err != nil {
		return err
	}
	// Concurrent changes of one placement group share requests and log writes.
	slices.SortFunc(homes, func(a, b home) int {
		return cmp.Compare(l.placement.Group(a.dir.Volume()), l.placement.Group(b.dir.Volume()))
	})
	return inParallel(ctx, len(homes), func(i int) error { return l.fill(ctx, homes[i]) })
}

// home is the top directory of an account.
type home struct {
	account int
	dir     objstore.Ino
}

func inParallel(ctx context.Context, n int, fn func(int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(loadWorkers)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}

func (l *loader) fill(ctx context.Context, h home) error {
	maildir, err := l.mkdir(ctx, h.dir, "Maildir")
	if err != nil {
		return err
	}
	var cur objstore.Ino
	for _, name := range []string{"tmp", "new", "cur"} {
		if cur, err = l.mkdir(ctx, maildir, name); err != nil {
			return err
		}
	}
	for i := range l.perAccount {
		if err := l.addMessage(ctx, cur, h.account*l.perAccount+i); err != nil {
			return err
		}
	}
	return nil
}

func (l *loader) mkdir(ctx context.Context, parent objstore.Ino, name string) (objstore.Ino, error) {
	a, err := l.files.Make(ctx, objstore.Create{Parent: parent, Name: name, Mode: objstore.ModeDir | 0o700})
	if errors.Is(err, objstore.Exist) {
		a, err = l.files.Lookup(ctx, parent, name)
	}
	return a.Ino, err
}

func (l *loader) addMessage(ctx context.Context, dir objstore.Ino, m int) error {
	_, h, err := l.files.Create(ctx, objstore.Create{Parent: dir, Name: messageName(m), Mode: objstore.ModeRegular | 0o600})
	if errors.Is(err, objstore.Exist) {
		var a objstore.Attr
		if a, err = l.files.Lookup(ctx, dir, messageName(m)); err == nil {
			h, err = l.files.Open(ctx, a.Ino)
		}
	}
	if err != nil {
		return err
	}
	defer h.Release()
	if _, err := h.Write(ctx, l.bodies[:bodySize(m)], 0, cachefs.WriteOptions{}); err != nil {
		return err
	}
	return h.Flush(ctx)
}
