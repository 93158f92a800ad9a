package osd

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/locks"
	"pillarbox/objstore/volume"
	"pillarbox/test/harness"
)

// coldAccount is volume 1 with a Maildir that no client has cached.
type coldAccount struct {
	*fabric
	lead              *OSD
	maildir, cur, tmp objstore.Ino
	files             map[string]objstore.Ino
}

func writeOf(ino objstore.Ino, off int, data []byte) objstore.Write {
	e := objstore.Extent{Off: uint64(off), Len: uint32(len(data)), Kind: objstore.Resident, Data: data}
	return objstore.Write{Ino: ino, Size: e.End(), Extents: []objstore.Extent{e}}
}

func newColdAccount(t *testing.T, messages, indexes int) *coldAccount {
	a := &coldAccount{fabric: newFabric(t, 3), files: map[string]objstore.Ino{}}
	harness.Eventually(t, "three voters everywhere", a.whole)
	a.lead = a.leader(a.m.Group(1))
	a.makeVolumes(0, 1)
	add := func(dir objstore.Ino, name string, mode uint32, size int) objstore.Ino {
		r, err := a.apply(objstore.Request{}, objstore.Create{Parent: dir, Name: name, Mode: mode})
		if err == nil && size > 0 {
			a.files[name] = r.Attr.Ino
			_, err = a.apply(objstore.Request{}, writeOf(r.Attr.Ino, 0, make([]byte, size)))
		}
		if err != nil {
			t.Fatal(err)
		}
		return r.Attr.Ino
	}
	a.maildir = add(objstore.VolumeRoot(1), "Maildir", objstore.ModeDir, 0)
	a.cur, a.tmp = add(a.maildir, "cur", objstore.ModeDir, 0), add(a.maildir, "tmp", objstore.ModeDir, 0)
	add(add(a.maildir, ".Archive", objstore.ModeDir, 0), "dovecot.archived", objstore.ModeRegular, 5000)
	for i := range indexes {
		add(a.maildir, fmt.Sprint("dovecot.", i), objstore.ModeRegular, 60_000)
	}
	for i := range messages {
		add(a.cur, fmt.Sprint(i, ".mx"), objstore.ModeRegular, 5000)
	}
	return a
}

// enter returns a client that has looked up the Maildir.
func (a *coldAccount) enter(session uint64) *client.Client {
	c := a.host(session, 1)
	if _, err := c.Lookup(a.t.Context(), objstore.VolumeRoot(1), "Maildir"); err != nil {
		a.t.Fatal(err)
	}
	return c
}

func (a *coldAccount) contents(c *client.Client, ino objstore.Ino) (data []byte) {
	a.t.Helper()
	list, err := c.Extents(prefetch.WithBodies(a.t.Context()), ino, 0, prefetch.Span)
	for _, e := range list {
		if data = append(data, make([]byte, e.Len)...); err == nil {
			err = c.ReadChunk(a.t.Context(), e.Chunk, e.ChunkOff, data[e.Off:])
		}
	}
	if err != nil {
		a.t.Fatal(err)
	}
	return data
}

func TestBundleIsBoundedAndHasNoMail(t *testing.T) {
	t.Parallel()
	a := newColdAccount(t, 40, 6)
	b, err := a.lead.Prefetch(t.Context(), a.m.Group(1), objstore.VolumeRoot(1))
	if err != nil || len(b.Dirs) != 4 || len(b.Files) != 6 {
		t.Fatalf("the bundle has %d directories and %d files: %v", len(b.Dirs), len(b.Files), err)
	}
	if cur := b.Dirs[2]; cur.Ino != a.cur || len(cur.Entries) > 0 || cur.Complete {
		t.Errorf("the bundle lists cur as %+v", cur)
	}
	bodies := 0
	for _, f := range b.Files {
		bodies += len(f.Bodies)
	}
	if want := prefetch.MaxBodyBytes / 60_000; bodies != want {
		t.Errorf("the bundle has %d bodies, want %d", bodies, want)
	}
}

// A scan lists each directory before it looks up the names there, as du does.
func TestScanPrefetchesNoBody(t *testing.T) {
	t.Parallel()
	a := newColdAccount(t, 40, 2)
	c := a.host(11, 1)
	for dirs := []objstore.Ino{objstore.VolumeRoot(1)}; len(dirs) > 0; dirs = dirs[1:] {
		list, err := c.ReadDir(t.Context(), dirs[0], 0, 100, true)
		for _, e := range list {
			if _, err = c.Lookup(t.Context(), dirs[0], e.Name); e.Attr.IsDir() {
				dirs = append(dirs, e.Ino)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if n := c.Stats().Bytes; n == 0 || n > 50_000 {
		t.Errorf("the scan has cached %d bytes", n)
	}
}

func TestPrefetchedIndexFollowsOtherHost(t *testing.T) {
	t.Parallel()
	a := newColdAccount(t, 0, 1)
	c, other, index := a.enter(11), a.enter(12), a.files["dovecot.0"]
	if before := c.Stats().Waits; len(a.contents(c, index)) != 60_000 || c.Stats().Waits != before {
		t.Errorf("reading the index took %d requests", c.Stats().Waits-before)
	}
	data := bytes.Repeat([]byte("new"), 20_000)
	if _, err := other.Apply(t.Context(), writeOf(index, 0, data), objstore.Ordered); err != nil || !bytes.Equal(a.contents(c, index), data) {
		t.Errorf("the first host does not see the new index: %v", err)
	}
	if other.Loan(1) != 0 {
		t.Error("a host has the delegation while another caches the volume")
	}
}

func TestAcquiredDelegationSurvivesFailover(t *testing.T) {
	t.Parallel()
	a := newColdAccount(t, 0, 1)
	c := a.enter(11)
	before := c.Stats().Waits
	if r, err := c.Lock(t.Context(), lockRequest(locks.Try, 1)); err != nil || !r.Granted {
		t.Fatalf("lock: %+v, %v", r, err)
	}
	made, err := c.Apply(t.Context(), objstore.Create{Parent: a.tmp, Name: "new", Mode: objstore.ModeRegular}, objstore.Ordered)
	if n := c.Stats().Waits - before; err != nil || n != 1 {
		t.Fatalf("the first lock and change took %d requests: %v", n, err)
	}
	a.kill(a.lead.opt.ID)
	other := a.enter(12)
	if got, err := other.Lookup(t.Context(), a.tmp, "new"); err != nil || got.Ino != made.Attr.Ino {
		t.Errorf("another host finds %+v: %v", got, err)
	}
	if r, err := other.Lock(t.Context(), lockRequest(locks.Try, 2)); err != nil || r.Granted {
		t.Errorf("another host's lock: %+v, %v", r, err)
	}
}

// What a delegation's holder serves from its edited cache equals the leader's state.
func TestLocalChangesKeepCacheExact(t *testing.T) {
	t.Parallel()
	a := newColdAccount(t, 8, 1)
	c, r, dirs := a.enter(11), rand.New(rand.NewPCG(1, 2)), []objstore.Ino{a.cur, a.tmp}
	index, written := a.files["dovecot.0"], make([]byte, 60_000)
	place := func() (objstore.Ino, string) { return dirs[r.IntN(2)], fmt.Sprint(r.IntN(8), ".mx") }
	cached := 0
	for step := range 400 {
		dir, name := place()
		newDir, newName := place()
		old, _ := c.Lookup(t.Context(), dir, name)
		data := bytes.Repeat([]byte{byte(step)}, 100)
		ch := []objstore.Change{
			objstore.Create{Parent: dir, Name: name, Mode: objstore.ModeRegular},
			objstore.Remove{Parent: dir, Name: name},
			objstore.Rename{OldParent: dir, OldName: name, NewParent: newDir, NewName: newName, Exchange: r.IntN(8) == 0},
			objstore.Link{Ino: old.Ino, Parent: newDir, Name: newName},
			writeOf(index, len(written), data),
		}[r.IntN(5)]
		_, err := c.Apply(t.Context(), ch, objstore.Ordered) // many names exist, or do not
		if _, wrote := ch.(objstore.Write); wrote {
			if written = append(written, data...); err != nil || !bytes.Equal(a.contents(c, index), written) {
				t.Fatalf("step %d: the index differs: %v", step, err)
			}
		}
		if step%50 == 0 { // so that the leader is asked while changes are unsent
			c.Forget(func(objstore.VolumeID) bool { return true })
		}
		before := c.Stats().Waits
		got, listErr := c.ReadDir(t.Context(), newDir, 0, 100, true)
		if c.Stats().Waits == before {
			cached++
		}
		if listErr != nil || c.Sync(t.Context(), 1) != nil {
			t.Fatalf("step %d: cannot list or sync: %v", step, listErr)
		}
		want, err := view(a.lead, a.m.Group(1), func(v volume.View) ([]objstore.DirEntry, error) { return volume.ReadDir(v, newDir, 0, 100, true) })
		if err != nil || len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d, after %+v: the client lists\n%+v, and the leader\n%+v: %v", step, ch, got, want, err)
		}
	}
	if cached < 300 {
		t.Errorf("only %d of 400 listings came from the cache", cached)
	}
}
