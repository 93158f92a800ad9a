package space

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
	"pillarbox/test/mailset"
)

func TestMain(m *testing.M) { os.Exit(harness.Suite(m.Run, harness.RealMail)) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const (
	accounts = 8
	workers  = 8
)

// message is a file with a name like those that Dovecot gives.
type message struct {
	account, name string
	body          []byte
}

func (m message) path(root, dir string) string {
	return filepath.Join(root, "example.org", m.account, dir, m.name)
}

type mail []message

// named spreads bodies over the accounts at random.
func named(bodies [][]byte) (set mail) {
	rng := rand.New(rand.NewPCG(1, 1))
	for i, b := range bodies {
		name := fmt.Sprintf("%d.M%dP%d.mail.example.org,S=%d,W=%d:2,S",
			1_700_000_000+i*600+rng.IntN(600), rng.IntN(1_000_000), rng.IntN(4_000_000), len(b), len(b)+bytes.Count(b, []byte("\n")))
		set = append(set, message{fmt.Sprint("user", rng.IntN(accounts)), name, b})
	}
	return set
}

// realMail has each message of the corpus once.
func realMail(t *testing.T) mail {
	t.Helper()
	corpus, err := mailset.Load()
	check(t, err)
	var bodies [][]byte
	for _, m := range corpus {
		bodies = append(bodies, m.Stored())
	}
	return named(bodies)
}

// attachments returns n messages of 100 to 900 KB: random bytes in base64, in lines of 76.
func attachments(n int) mail {
	source := rand.NewChaCha8([32]byte{})
	bodies := make([][]byte, n)
	for i := range bodies {
		raw := make([]byte, 74_000+rand.New(source).IntN(592_000))
		_, _ = source.Read(raw) // never fails
		for line := range slices.Chunk(raw, 57) {
			bodies[i] = append(base64.StdEncoding.AppendEncode(bodies[i], line), '\n')
		}
	}
	return named(bodies)
}

func (set mail) bytes() (n int64) {
	for _, m := range set {
		n += int64(len(m.body))
	}
	return n
}

func (set mail) each(t *testing.T, fn func(message) error) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(workers)
	for _, m := range set {
		g.Go(func() error { return fn(m) })
	}
	check(t, g.Wait())
}

// deliver writes each message to tmp, syncs it and renames it into cur.
func (set mail) deliver(t *testing.T, root string) {
	t.Helper()
	for i := range accounts {
		for _, dir := range []string{"tmp", "new", "cur"} {
			check(t, os.MkdirAll(message{account: fmt.Sprint("user", i)}.path(root, dir), 0o700))
		}
	}
	set.each(t, func(m message) error {
		f, err := os.Create(m.path(root, "tmp"))
		if err != nil {
			return err
		}
		_, err = f.Write(m.body)
		return errors.Join(err, f.Sync(), f.Close(), os.Rename(f.Name(), m.path(root, "cur")))
	})
}

func (set mail) read(t *testing.T, root string) {
	t.Helper()
	set.each(t, func(m message) error {
		got, err := os.ReadFile(m.path(root, "cur"))
		if err == nil && !bytes.Equal(got, m.body) {
			err = fmt.Errorf("%s has changed", m.path(root, "cur"))
		}
		return err
	})
}

// diskUse returns the allocated bytes below a directory. It leaves out the logs and the
// monitor, whose sizes do not depend on the amount of mail.
func diskUse(t *testing.T, dir string) (n int64) {
	t.Helper()
	check(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.Name() == "wal" || e.Name() == "mon" {
			return fs.SkipDir
		}
		var st unix.Stat_t
		if !strings.HasSuffix(path, ".mem") && unix.Lstat(path, &st) == nil { // a running store removes files
			n += st.Blocks * 512
		}
		return nil
	}))
	return n
}
