package sim

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/stack"
	"pillarbox/objstore"
)

// ledger maps the digests of message bodies to their paths. Unlike the model, it does not
// depend on inode numbers, which a rescue changes.
type ledger map[digest]string

type digest = [sha256.Size]byte

// without returns the messages that another ledger lacks.
func (l ledger) without(other ledger) ledger {
	rest := maps.Clone(l)
	maps.DeleteFunc(rest, func(d digest, _ string) bool { return other[d] != "" })
	return rest
}

// store writes a file and makes its name durable.
func (p *process) store(e entry, body []byte) error {
	fsync := p.openDir(e.dir)
	f, err := p.create(entry{dir: e.dir})
	if err != nil {
		return err
	}
	_, err = f.write(body, 0, cachefs.WriteOptions{})
	if err = errors.Join(err, f.fsync()); err == nil {
		err = p.link(f.ino, e)
	}
	return errors.Join(err, f.close(), fsync())
}

// mkdirAll returns a directory below dir, and creates it if necessary.
func (p *process) mkdirAll(dir objstore.Ino, names ...string) (objstore.Ino, error) {
	for _, name := range names {
		a, err := p.lookup(dir, name)
		if errors.Is(err, objstore.NotFound) {
			a.Ino, err = p.mkdir(dir, name)
		}
		if dir = a.Ino; err != nil {
			return 0, err
		}
	}
	return dir, nil
}

// readTree adds the readable files below a directory to a ledger, also held ones in the trash.
// Its error names the others.
func (p *process) readTree(dir objstore.Ino, path string, found ledger) error {
	list, err := p.list(dir)
	if dir.IsVolumeRoot() {
		trash, unlisted := p.stack.Load().Client.Trash(p.ctx, dir.Volume(), objstore.TrashID{})
		for _, e := range trash {
			if p.sim.clusterMap().Holds != nil && !e.Attr.IsDir() { // other entries may expire meanwhile
				list = append(list, objstore.DirEntry{Name: e.Name, Ino: e.Ino})
			}
		}
		err = errors.Join(err, unlisted)
	}
	for _, e := range list {
		if name := path + "/" + e.Name; e.Type == objstore.ModeDir {
			err = errors.Join(err, p.readTree(e.Ino, name, found))
		} else if body, unreadable := p.readFile(e.Ino); unreadable != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, unreadable))
		} else {
			p.sim.checkText(name, body)
			found[sha256.Sum256(body)] = name
		}
	}
	return err
}

// checkText requires that a message of the admin's runs begins with its unique name.
func (s *simulation) checkText(name string, body []byte) {
	unique, _, _ := strings.Cut(filepath.Base(name), ":")
	if len(body) > 0 && !bytes.HasPrefix(body, []byte(unique+"\n")) {
		s.fail("", "%s has the text of another message", name)
	}
}

// checkLastWrite cuts the power of all OSDs at the moment when a large message is acknowledged.
// A fault at a random time rarely comes before the next background sync.
func (s *simulation) checkLastWrite() {
	r, p := stream(s.opt.Seed, "last write"), s.startProcess("client.last", stack.Options{})
	e, body := entry{dir: s.model.accounts[0].tmp}, content(r, 4*objstore.ResidentMax)
	s.await("store a large message", time.Second, func() error {
		e.name = fmt.Sprint("last", r.Uint64())
		return p.store(e, body)
	})
	in := &injection{simulation: s, name: "power loss after a write", rng: rand.New(r), length: time.Second}
	in.blackout()
	s.await("recover", time.Second, s.healthyInUse)
	s.must("stop "+p.name, p.close())

	p = s.startProcess("client.reader", stack.Options{})
	a, err := p.lookup(e.dir, e.name)
	s.must("find the last message", err)
	if got, err := p.readFile(a.Ino); !bytes.Equal(got, body) {
		s.fail("", "a power loss has damaged an acknowledged message: %v", err)
	}
	s.must("stop "+p.name, p.close())
}
