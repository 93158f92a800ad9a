package s3

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"pillarbox/objstore"
)

// Names can be reused, so grants and bucket records are bound to inode numbers,
// which cannot. Older releases store them unbound; a gateway binds them when it
// starts or first uses them.

// The rights that a grant can give.
const (
	rightRead  = "read"
	rightWrite = "write"
)

// binding ties a bucket record to one directory and one user.
type binding struct {
	Dir objstore.Ino `json:"dir"`
	// OwnerCreated distinguishes the owner from later users with the same name.
	// It is zero if the owner had been removed when the record was bound.
	OwnerCreated time.Time `json:"owner_created,omitzero"`
}

// right returns the user's grant on a top-level directory, or "". An unbound
// grant applies by name.
func (u *User) right(name string, dir objstore.Ino) string {
	if bound, ok := u.GrantDirs[name]; ok && bound != dir {
		return ""
	}
	return u.Grants[name]
}

// holds reports whether a binding is valid for the directory and its recorded
// owner. A write grant to the owner overrides a mismatch; that is how an admin
// hands back a restored or orphaned bucket.
func (b *binding) holds(dir objstore.Ino, owner *User, right string) bool {
	return b == nil || right == rightWrite || b.Dir == dir && b.OwnerCreated.Equal(owner.Created)
}

// grantPins holds the bindings that this gateway made and has not yet seen in a
// user's record. Older monitors never store them.
type grantPins struct {
	mu   sync.Mutex // a leaf
	dirs map[grantID]objstore.Ino
}

type grantID struct{ user, name string }

// pin returns the directory of an unbound grant, which is dir on the first call.
func (p *grantPins) pin(id grantID, dir objstore.Ino) (_ objstore.Ino, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pinned, ok := p.dirs[id]; ok {
		return pinned, false
	}
	if p.dirs == nil {
		p.dirs = map[grantID]objstore.Ino{}
	}
	p.dirs[id] = dir
	return dir, true
}

func (p *grantPins) drop(id grantID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.dirs, id)
}

// right is User.right, but binds an unbound grant first.
func (g *store) right(ctx context.Context, u *User, name string, dir objstore.Ino) string {
	if u == nil {
		return ""
	}
	id := grantID{u.ID, name}
	if _, bound := u.GrantDirs[name]; bound || u.Grants[name] == "" {
		g.pins.drop(id)
		return u.right(name, dir)
	}
	pinned, first := g.pins.pin(id, dir)
	if first {
		if err := g.saveBinding(ctx, id, dir); err != nil {
			g.log.Warn("an S3 grant is bound to its directory only until this gateway stops", "err", err)
		}
	}
	if pinned != dir {
		return ""
	}
	return u.Grants[name]
}

func (g *store) saveBinding(ctx context.Context, id grantID, dir objstore.Ino) error {
	if g.bindGrant == nil {
		return nil
	}
	if err := g.bindGrant(ctx, id.user, id.name, dir); err != nil {
		return fmt.Errorf("bind the grant of %s on %q: %w", id.user, id.name, err)
	}
	return nil
}

// bindAll binds the unbound grants of some users, and all unbound bucket records.
func (g *store) bindAll(ctx context.Context, users []*User) error {
	var saveErr error
	for _, u := range users {
		for name := range u.Grants {
			if _, bound := u.GrantDirs[name]; bound {
				continue
			}
			a, _, err := subdirectory(ctx, g.ns, topDir, name)
			if err != nil {
				return fmt.Errorf("look up granted directory %q: %w", name, err)
			}
			id := grantID{u.ID, name}
			// After one failure, the remaining grants are only pinned.
			if dir, _ := g.pins.pin(id, a.Ino); saveErr == nil {
				saveErr = g.saveBinding(ctx, id, dir)
			}
		}
	}
	var bucketErr error
	err := readDir(ctx, g.ns, topDir, false, func(e objstore.DirEntry) bool {
		var notBucket *Error
		if _, err := g.loadBucket(ctx, e.Name); err != nil && !errors.As(err, &notBucket) && bucketErr == nil {
			bucketErr = err
		}
		return ctx.Err() == nil
	})
	return errors.Join(saveErr, bucketErr, err)
}

// owner returns the user that a bucket record names. If there is none, it
// returns a placeholder without grants.
func (g *store) owner(ctx context.Context, b *bucket) (*User, error) {
	u, err := g.users.ByID(ctx, b.rec.Owner)
	if errors.Is(err, ErrNoUser) {
		return &User{}, nil
	}
	return u, err
}

// checkRecord binds an unbound bucket record, disregards the access settings of
// one that was copied from another directory, and sets b.domain.
func (g *store) checkRecord(ctx context.Context, b *bucket, uid uint32) error {
	if b.rec.Owner == "" {
		b.domain = isDomain(b.name, uid, nil)
		return nil
	}
	if b.rec.Bound != nil && b.rec.Bound.Dir == b.dir && (uid == 0 || !strings.Contains(b.name, ".")) {
		return nil // the usual case needs no user lookup
	}
	owner, err := g.owner(ctx, b)
	if err != nil {
		return err
	}
	switch {
	case b.rec.Bound == nil:
		// Read again: the user lookup may have been slow, and the record is saved whole.
		var rec bucketRecord
		if _, err := readRecord(ctx, b.ns, b.dir, bucketAttr, &rec); err != nil {
			return err
		}
		if b.rec = rec; rec.Bound == nil {
			b.rec.Bound = &binding{Dir: b.dir, OwnerCreated: owner.Created}
			if err := b.save(ctx); err != nil && !errors.Is(err, objstore.NoSpace) && !errors.Is(err, objstore.TooBig) {
				return err
			}
		}
	case b.rec.Bound.Dir != b.dir && g.right(ctx, owner, b.name, b.dir) != rightWrite:
		b.rec = bucketRecord{Created: b.rec.Created, Versioning: b.rec.Versioning, Lock: b.rec.Lock}
		owner = nil
	}
	b.domain = isDomain(b.name, uid, owner)
	return nil
}

// sameOwner reports whether two buckets are one, or belong to one user.
func (b *bucket) sameOwner(other *bucket) bool {
	return b.dir == other.dir || b.rec.Owner != "" && b.rec.Owner == other.rec.Owner
}
