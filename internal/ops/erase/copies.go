package erase

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/core/copynote"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/objstore"
)

// A move between volumes, or a restore to another path, leaves a copy that only a copynote.Note connects with the target.
// The note proves nothing, so the admin must always choose the copy. A copy that consists of whole accounts is then erased
// like any other owner. A copy inside another account is deleted with its trash, but stays in that account's backups.

// These name the places of a copy inside another account. Erasure.Left has them too.
const (
	innerCopy       = "the copy inside another account"
	innerCopyBackup = "the backups of the account that had a copy"
)

// copied is a note whose paths begin at the root of the store.
type copied struct {
	note     copynote.Note
	holder   *life // nil for the root directory
	from, to string
	inside   *life // the account that has the copy among other files, or nil
}

// id stands for a copy inside an account, in the IDs of owners and in Erasure.Kept.
func (c *copied) id() objstore.Identity {
	below := strings.TrimPrefix(c.to, c.inside.path)
	return objstore.Identity{Ino: c.inside.id().Ino, Created: int64(crc32.ChecksumIEEE([]byte(below)))}
}

// covers reports whether a life lies at or below the copy's path, or has done so.
func (c *copied) covers(l *life) bool {
	if c.note.To != "." {
		return slices.ContainsFunc(l.paths, func(p string) bool { return within(p, c.to) })
	}
	for l != nil && l != c.holder { // earlier accounts of that path are not this copy
		l = l.parent
	}
	return l != nil
}

// notes returns the copies of any directory.
func (s *survey) notes() (list []*copied) {
	for _, n := range copynote.Parse(s.store.Copies) {
		list = append(list, &copied{note: n, from: n.From, to: path.Join("/", n.To)})
	}
	for _, l := range s.lives {
		for _, n := range copynote.Parse(l.newest.Copies) {
			list = append(list, &copied{note: n, holder: l, from: n.From, to: path.Join(l.path, n.To)})
		}
	}
	return list
}

func overlap(a, b string) bool { return within(a, b) || within(b, a) }

// findCopies also follows the copies of copies.
func (s *survey) findCopies() {
	sources, notes := []string{s.storePath()}, s.notes()
	for _, l := range s.lives {
		if l.wanted && l.isAccount() {
			sources = append(sources, l.paths...)
		}
	}
	s.copies = nil
	for i := 0; i < len(sources); i++ {
		for j, c := range notes {
			if c == nil || !overlap(c.from, sources[i]) {
				continue
			}
			if within(sources[i], c.from) { // a directory above the source was moved
				c.from, c.to = sources[i], c.to+strings.TrimPrefix(sources[i], c.from)
			}
			notes[j], sources = nil, append(sources, c.to)
			s.addCopy(c)
		}
	}
}

func (s *survey) addCopy(c *copied) {
	isSame := func(other *copied) bool { return other.to == c.to && other.holder == c.holder }
	if s.isAtTarget(c.to) || slices.ContainsFunc(s.copies, isSame) {
		return
	}
	s.copies = append(s.copies, c)
	contains := func(l *life) bool { return l.isAccount() && l.path != c.to && within(c.to, l.path) }
	if c.holder != nil && contains(c.holder) {
		c.inside = c.holder
		return
	}
	if i := slices.IndexFunc(s.lives, contains); i >= 0 {
		c.inside = s.lives[i]
		return
	}
	for _, l := range s.lives {
		if c.covers(l) && !l.inside {
			l.copyOf = c
			s.again = s.again || !l.wanted
			l.wanted, s.wanted[l.id().Ino] = true, true
		}
	}
}

func (s *survey) copyRelation(c *copied) string {
	return "a move or a restore has copied " + s.Root() + c.from + " to it"
}

// innerCopies leaves out those whose accounts are among some lives.
func (s *survey) innerCopies(except []*life) []*copied {
	return slices.DeleteFunc(slices.Clone(s.copies), func(c *copied) bool { return c.inside == nil || slices.Contains(except, c.inside) })
}

// copyPlace says whether the command can delete a copy inside an account.
func (s *survey) copyPlace(c *copied) *Outside {
	o := &Outside{Name: innerCopy, Path: s.Root() + c.to, isMail: true, nameless: true}
	real, err := mountpoint.Resolve(o.Path)
	switch {
	case c.inside.where != inStore:
		o.Name, o.Path = fmt.Sprintf("%s, at %s in the %s", innerCopy, o.Path, c.inside.where), ""
		o.Stays, o.nameless = fmt.Sprintf("it stays until %s expires there, or until you erase that account", s.Root()+c.inside.path), false
	case err != nil || real != o.Path:
		o.Stays = "its path leads through a symbolic link now, or cannot be read; check that, and delete the copy yourself"
	case !exists(o.Path):
		o.Doubt = "it was no longer at that path, and may have been renamed; its trash is purged"
	}
	return o
}

// hasKeptCopy reports whether the admin has kept a copy of an address.
func (f *finder) hasKeptCopy(address string) bool {
	return slices.ContainsFunc(f.keptCopies, func(c *copied) bool { return overlap(c.from, address) })
}

// keptCopies returns the copies that are not, or not all, among those to erase.
func (s *survey) keptCopies(erased []*life, inner []*copied) []*copied {
	return slices.DeleteFunc(slices.Clone(s.copies), func(c *copied) bool {
		if c.inside != nil {
			return slices.Contains(inner, c) || slices.Contains(erased, c.inside)
		}
		return !slices.ContainsFunc(s.lives, func(l *life) bool { return l.copyOf == c && l.hasMail() && !slices.Contains(erased, l) })
	})
}

// awaitCopying waits for each restore that is filling a chosen copy. The records make it stop.
func (p *Plan) awaitCopying(ctx context.Context) error {
	for _, o := range p.inner {
		lock := path.Join(o.Path, lockfile.AccountName)
		if o.Stays != "" || !exists(lock) {
			continue
		}
		err := p.Store.LockAccount(ctx, o.Path, p.Waiting, func(context.Context, *os.File) error { return nil })
		if err != nil && exists(lock) { // or else the restore has removed its copy
			return err
		}
	}
	return nil
}

// finishCopies purges the trash of the deleted copies. It then removes their notes, which have the address.
func (p *Plan) finishCopies(ctx context.Context) error {
	unfinished := p.keptCopies(p.erased, nil)
	for c, o := range p.inner {
		if o.Stays == "" && o.failure == nil {
			o.failure = p.PurgeBelow(ctx, o.Path)
		}
		if o.Stays == "" && o.failure == nil {
			unfinished = slices.DeleteFunc(unfinished, func(other *copied) bool { return other == c })
		}
	}
	for _, c := range p.copies {
		holder, isOnlyTarget := p.Root(), within(c.note.From, c.from)
		if c.holder != nil {
			holder += c.holder.path
		}
		holderStays := c.holder == nil || c.holder.where == inStore && exists(holder)
		if !holderStays || !isOnlyTarget || slices.Contains(unfinished, c) {
			continue
		}
		if err := copynote.Edit(holder, c.note.To, func(value []byte) []byte { return copynote.Remove(value, c.note.To) }); err != nil {
			return err
		}
	}
	return nil
}
