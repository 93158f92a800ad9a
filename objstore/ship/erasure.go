package ship

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

const (
	erasurePrefix = "erasures/"
	erasureFormat = 1

	// These make a record fit into an extended attribute.
	maxIdentities = 800
	maxKept       = 100
)

// Erasure records that accounts must not return. The store and each backup location have a copy. It contains no name.
type Erasure struct {
	Format  int                 `json:"format"`
	ID      string              `json:"id"`
	Time    time.Time           `json:"time"`
	PathSum []byte              `json:"path_sum"`
	Dirs    []objstore.Identity `json:"dirs"`

	// Kept lists the other owners of the address, whom the admin has chosen to keep.
	Kept []objstore.Identity `json:"kept,omitempty"`
	// Mail is the sum of the accounts. Left names the kinds of places that the command could not clear, or not examine.
	Mail MailCount `json:"mail,omitzero"`
	Left []string  `json:"left,omitempty"`

	// KeyOnly stands for a destroyed key. The backups then keep the account.
	KeyOnly   bool      `json:"key_only,omitempty"`
	Cancelled time.Time `json:"cancelled,omitzero"`

	// Only a location's copy has these.
	Received time.Time `json:"received,omitzero"`
	Done     time.Time `json:"done,omitzero"`
}

// MailCount is the amount of mail in some accounts.
type MailCount struct {
	Accounts   int `json:"accounts,omitempty"`
	Messages   int `json:"messages"`
	MdboxFiles int `json:"mdbox_files,omitempty"` // whose messages were not counted
	Uncounted  int `json:"uncounted,omitempty"`   // accounts with further mail, which is unreadable or lies outside them
}

// Add increases c.
func (c *MailCount) Add(other MailCount) {
	*c = MailCount{c.Accounts + other.Accounts, c.Messages + other.Messages, c.MdboxFiles + other.MdboxFiles, c.Uncounted + other.Uncounted}
}

// NewErasure returns a record for a path that lists no directory.
func NewErasure(dir string) Erasure {
	e := Erasure{Format: erasureFormat, ID: NewID()[:16], Time: time.Now().UTC(), Dirs: []objstore.Identity{}}
	e.PathSum = e.sum(dir)
	return e
}

// NewErasures returns the records for the directories that a path, from the root of the store, has stood for.
func NewErasures(dir string, identities []objstore.Identity, keyOnly bool, kept ...objstore.Identity) (list Erasures) {
	now := time.Now().UTC()
	for len(identities)+len(kept) > 0 {
		n, k := min(len(identities), maxIdentities), min(len(kept), maxKept)
		e := NewErasure(dir)
		e.Time, e.Dirs, e.Kept, e.KeyOnly = now, identities[:n], kept[:k], keyOnly
		list, identities, kept = append(list, e), identities[n:], kept[k:]
	}
	return list
}

// ParseErasure decodes a record.
func ParseErasure(content []byte) (e Erasure, _ error) {
	err := json.Unmarshal(content, &e) // after a type mismatch, it still sets the other fields
	switch {
	case e.Format > erasureFormat:
		return e, fmt.Errorf("erasure record of format %d, this program knows %d: %w", e.Format, erasureFormat, objstore.Unsupported)
	case err != nil:
		return e, fmt.Errorf("erasure record: %w: %w", objstore.Corrupt, err)
	case e.Format < 1 || e.ID == "" || path.Base(e.ID) != e.ID:
		return e, fmt.Errorf("erasure record without a format or an ID: %w", objstore.Corrupt)
	}
	return e, nil
}

func (e Erasure) sum(dir string) []byte {
	sum := sha256.Sum256([]byte(e.ID + path.Join("/", dir)))
	return sum[:]
}

// IsOf reports whether the erasure was requested for a path.
func (e Erasure) IsOf(dir string) bool { return bytes.Equal(e.sum(dir), e.PathSum) }

// Covers reports whether it was requested for a path or a directory above it.
func (e Erasure) Covers(dir string) bool {
	for dir = path.Join("/", dir); dir != "/"; dir = path.Dir(dir) {
		if e.IsOf(dir) {
			return true
		}
	}
	return false
}

// InForce reports whether restores obey the erasure.
func (e Erasure) InForce() bool { return e.Cancelled.IsZero() }

// IsPending reports whether a location has yet to delete the accounts.
func (e Erasure) IsPending() bool { return e.InForce() && !e.KeyOnly && e.Done.IsZero() }

// Erases takes a directory of an earlier state. Before release 0.8 a program could set an atime, so the path may stand in for it.
func (e Erasure) Erases(dir objstore.Attr, at string) bool {
	mayBeTouched := func() bool {
		return dir.Ctime <= e.Time.UnixNano() && e.Covers(at) && !slices.Contains(e.Kept, objstore.IdentityOf(dir))
	}
	return e.InForce() && slices.ContainsFunc(e.Dirs, func(id objstore.Identity) bool {
		return id.Ino == dir.Ino && (id.Created == dir.Atime || mayBeTouched())
	})
}

// Erasures is a list of records with different IDs.
type Erasures []Erasure

// Where returns the records for which keep is true.
func (list Erasures) Where(keep func(Erasure) bool) Erasures {
	return slices.DeleteFunc(slices.Clone(list), func(e Erasure) bool { return !keep(e) })
}

// Updates returns the records that another list lacks, or has without their cancellation.
func (list Erasures) Updates(other Erasures) Erasures {
	known := map[string]Erasure{}
	for _, e := range other {
		known[e.ID] = e
	}
	return list.Where(func(e Erasure) bool {
		old, found := known[e.ID]
		return !found || old.InForce() && old.Done.IsZero() && !e.InForce()
	})
}

// With returns the list after the Updates of another.
func (list Erasures) With(other Erasures) Erasures {
	updates := other.Updates(list)
	return append(list.without(updates), updates...)
}

func (list Erasures) without(other Erasures) Erasures {
	return list.Where(func(e Erasure) bool { return !other.Has(e.ID) })
}

// Has reports whether a record has an ID.
func (list Erasures) Has(id string) bool {
	return slices.ContainsFunc(list, func(e Erasure) bool { return e.ID == id })
}

// Erasures reads the location's records.
func (bs *Backups) Erasures(ctx context.Context) (Erasures, error) {
	var names []string
	err := eachBelow(ctx, bs.store, erasurePrefix, func(o pool.Object) {
		if path.Ext(o.Name) == "" { // not a temporary file
			names = append(names, o.Name)
		}
	})
	if err != nil {
		return nil, err
	}
	return fetchAll(ctx, names, func(ctx context.Context, name string) (Erasure, error) {
		content, err := bs.object(ctx, name)
		if err != nil {
			return Erasure{}, err
		}
		return ParseErasure(content)
	})
}

// AddErasures stores the Updates of a list, and returns all records of the location.
func (bs *Backups) AddErasures(ctx context.Context, list Erasures) (Erasures, error) {
	own, err := bs.Erasures(ctx)
	if err != nil {
		return nil, err
	}
	updates := list.Updates(own)
	for i := range updates {
		updates[i].Received, updates[i].Done = time.Now().UTC(), time.Time{}
		if err := bs.putErasure(ctx, updates[i]); err != nil {
			return nil, err
		}
	}
	return own.With(updates), nil
}

// CancelErasures stores cancelled records. It fails if the location has deleted their accounts.
func (bs *Backups) CancelErasures(ctx context.Context, list Erasures) error {
	return withLock(ctx, bs.store, NewID(), func(*lock) error {
		own, err := bs.Erasures(ctx)
		if err != nil {
			return err
		}
		for _, e := range own {
			if !e.Done.IsZero() && list.Has(e.ID) {
				return fmt.Errorf("the backups there have lacked the mail since %s: %w", e.Done.Format(time.RFC3339), objstore.NotPermitted)
			}
		}
		_, err = bs.AddErasures(ctx, list)
		return err
	})
}

func (bs *Backups) putErasure(ctx context.Context, e Erasure) error {
	content, err := json.Marshal(e)
	if err != nil {
		return err
	}
	return bs.sealer.put(ctx, bs.store, erasurePrefix+e.ID, content)
}
