package osdrpc

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"sync"

	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// shown is what the client may know of a push. Of what is elsewhere that is the inodes'
// numbers: it may have seen a file's attributes in a listing.
func (t *subtree) shown(ctx context.Context, p *objstore.Push) (*objstore.Push, error) {
	if p.Volume != objstore.RootVolume {
		at, err := t.sees(ctx, objstore.VolumeRoot(p.Volume))
		if err != nil || at == within {
			return p, err
		}
	}
	out := &objstore.Push{Seq: p.Seq, Volume: p.Volume, Index: p.Index, Recall: p.Recall, Notice: p.Notice}
	for _, e := range p.Events {
		e, err := t.event(ctx, e)
		if err != nil {
			return nil, err
		}
		out.Events = append(out.Events, e)
	}
	for _, a := range p.Attrs {
		at, err := t.sees(ctx, a.Ino)
		if err != nil {
			return nil, err
		}
		if at != elsewhere {
			out.Attrs = append(out.Attrs, a)
		}
	}
	return out, nil
}

// event leaves out names in directories that the client does not see.
func (t *subtree) event(ctx context.Context, e objstore.Event) (objstore.Event, error) {
	old, err := t.names(ctx, e.Dir, e.Ino)
	if err != nil {
		return e, err
	}
	now, err := t.names(ctx, e.NewDir, e.Ino)
	switch {
	case err != nil || old == (e.Dir != 0) && now == (e.NewDir != 0):
		return e, err
	case old:
		return objstore.Event{Kind: objstore.Removed, Ino: e.Ino, Type: e.Type, Dir: e.Dir, Name: e.Name}, nil
	case now:
		return objstore.Event{Kind: objstore.Created, Ino: e.Ino, Type: e.Type, Dir: e.NewDir, Name: e.NewName}, nil
	}
	return objstore.Event{Kind: objstore.Touched, Ino: e.Ino}, nil
}

// names says whether the client may know the name of an inode in a directory.
func (t *subtree) names(ctx context.Context, dir, ino objstore.Ino) (bool, error) {
	if dir == 0 {
		return false, nil
	}
	p, err := t.sees(ctx, dir)
	if err == nil && p == onTheWay {
		p, err = t.sees(ctx, ino)
	}
	return p != elsewhere, err
}

// streams are those of clients that are bound to a directory, by number: a lease is good
// for whom it was given to. The mutex is a leaf.
type streams struct {
	mu sync.Mutex
	m  map[uint64]ownStream
}

type ownStream struct {
	session uint64
	cert    *x509.Certificate
}

// begin notes a stream until the returned function is called.
func (s *streams) begin(id uint64, of ownStream) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m == nil {
		s.m = make(map[uint64]ownStream)
	}
	s.m[id] = of
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.m, id)
	}
}

// check refuses a lease that is not the caller's. Unavailable: its stream may have ended.
func (s *streams) check(l objstore.Lease, cert *x509.Certificate) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if own, ok := s.m[l.Stream]; !ok || own.session != l.Session || !bytes.Equal(pki.Owner(own.cert), pki.Owner(cert)) {
		return fmt.Errorf("the caller has no stream %d of session %d: %w", l.Stream, l.Session, objstore.Unavailable)
	}
	return nil
}
