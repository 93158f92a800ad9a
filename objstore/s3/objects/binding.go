package objects

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"pillarbox/objstore"
)

// Names can be reused, so grants and bucket records are bound to inode numbers,
// which cannot. Older releases store them unbound; a gateway binds them when it
// starts or first uses them.

// The rights that a grant can give.
const (
	RightRead  = "read"
	RightWrite = "write"
)

// Binding ties a bucket record to one directory and one user.
type Binding struct {
	Dir objstore.Ino `json:"dir"`
	// OwnerCreated distinguishes the owner from later users with the same name.
	// It is zero if the owner had been removed when the record was bound.
	OwnerCreated time.Time `json:"owner_created,omitzero"`
}

// Right returns the user's grant on a top-level directory, or "". An unbound
// grant applies by name.
func (u *User) Right(name string, dir objstore.Ino) string {
	if bound, ok := u.GrantDirs[name]; ok && bound != dir {
		return ""
	}
	return u.Grants[name]
}

// Holds reports whether a binding is valid for the directory and its recorded
// owner. A write grant to the owner overrides a mismatch; that is how an admin
// hands back a restored or orphaned bucket.
func (b *Binding) Holds(dir objstore.Ino, owner *User, right string) bool {
	return b == nil || right == RightWrite || b.Dir == dir && b.OwnerCreated.Equal(owner.Created)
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

// right is User.Right, but binds an unbound grant first.
func (g *Store) right(ctx context.Context, u *User, name string, dir objstore.Ino) string {
	if u == nil {
		return ""
	}
	id := grantID{u.ID, name}
	if _, bound := u.GrantDirs[name]; bound || u.Grants[name] == "" {
		g.pins.drop(id)
		return u.Right(name, dir)
	}
	pinned, first := g.pins.pin(id, dir)
	if first {
		if err := g.saveBinding(ctx, id, dir); err != nil {
			g.Log.Warn("an S3 grant is bound to its directory only until this gateway stops", "err", err)
		}
	}
	if pinned != dir {
		return ""
	}
	return u.Grants[name]
}

func (g *Store) saveBinding(ctx context.Context, id grantID, dir objstore.Ino) error {
	if g.BindGrant == nil {
		return nil
	}
	if err := g.BindGrant(ctx, id.user, id.name, dir); err != nil {
		return fmt.Errorf("bind the grant of %s on %q: %w", id.user, id.name, err)
	}
	return nil
}

// BindAll binds the unbound grants of some users, and all unbound bucket records. It also
// encrypts the TempURL keys of older releases.
func (g *Store) BindAll(ctx context.Context, users []*User) error {
	var saveErr error
	for _, u := range users {
		for name := range u.Grants {
			if _, bound := u.GrantDirs[name]; bound {
				continue
			}
			a, _, err := subdirectory(ctx, g.NS, TopDir, name)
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
	err := ReadDir(ctx, g.NS, TopDir, false, func(e objstore.DirEntry) bool {
		var notBucket *Error
		if _, err := g.LoadBucket(ctx, e.Name); err != nil && !errors.As(err, &notBucket) && bucketErr == nil {
			bucketErr = err
		}
		return ctx.Err() == nil
	})
	return errors.Join(saveErr, bucketErr, err, g.encryptOldKeys(ctx, TopDir))
}

// Owner returns the user that a bucket record names. If there is none, it
// returns a placeholder without grants.
func (g *Store) Owner(ctx context.Context, b *Bucket) (*User, error) {
	u, err := g.Users.ByID(ctx, b.Rec.Owner)
	if errors.Is(err, ErrNoUser) {
		return &User{}, nil
	}
	return u, err
}

// checkRecord binds an unbound bucket record, disregards the access settings of
// one that was copied from another directory, and sets b.domain.
func (g *Store) checkRecord(ctx context.Context, b *Bucket) error {
	if b.Rec.Owner == "" {
		b.domain = b.hasDomainName()
		return nil
	}
	if b.Rec.Bound != nil && b.Rec.Bound.Dir == b.Dir {
		return nil // the usual case needs no user lookup
	}
	owner, err := g.Owner(ctx, b)
	if err != nil {
		return err
	}
	switch {
	case b.Rec.Bound == nil:
		// Read again: the user lookup may have been slow, and the record is saved whole.
		var rec BucketRecord
		if b.stored, err = readRecord(ctx, b.NS, b.Dir, BucketAttr, &rec); err != nil {
			return err
		}
		if b.Rec = rec; rec.Bound == nil {
			b.Rec.Bound = &Binding{Dir: b.Dir, OwnerCreated: owner.Created}
			err := b.Save(ctx)
			if canWait := errors.Is(err, objstore.NoSpace) || errors.Is(err, objstore.TooBig) || errors.Is(err, errOvertaken); err != nil && !canWait {
				return err
			}
		}
	case b.Rec.Bound.Dir != b.Dir && g.right(ctx, owner, b.Name, b.Dir) != RightWrite:
		b.Rec = BucketRecord{Created: b.Rec.Created, Versioning: b.Rec.Versioning, Lock: b.Rec.Lock}
		b.domain = b.hasDomainName()
	}
	return nil
}

// SameOwner reports whether two buckets are one, or belong to one user.
func (b *Bucket) SameOwner(other *Bucket) bool {
	return b.Dir == other.Dir || b.Rec.Owner != "" && b.Rec.Owner == other.Rec.Owner
}
