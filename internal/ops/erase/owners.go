package erase

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"pillarbox/internal/migrate/migration"
)

// owner is the lives that are known to be one customer's: an account with those that it
// continues, or a directory with everything in it.
type owner struct {
	root  *life
	lives []*life // each directory before those in it
	// successors has the later life of each account that a restore has continued.
	successors map[*life]*life
}

// id is what --owner takes.
func (o *owner) id() string { return ownerID(o.root.id().Ino, o.root.id().Created) }

func ownerID(identity ...any) string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Appendln(nil, identity...)))
}

func (o *owner) hasMail() bool { return slices.ContainsFunc(o.lives, (*life).hasMail) }

// owners groups the wanted lives.
func (s *survey) owners() (list []*owner) {
	wanted := slices.DeleteFunc(slices.Clone(s.lives), func(l *life) bool { return !l.wanted })
	successors, byRoot := s.successors(wanted), map[*life]*owner{}
	for _, l := range wanted {
		root := l
		for successors[root] != nil {
			root = successors[root]
		}
		for root.parent != nil && root.parent.wanted {
			root = root.parent
		}
		if byRoot[root] == nil {
			byRoot[root] = &owner{root: root, successors: successors}
			list = append(list, byRoot[root])
		}
		byRoot[root].lives = append(byRoot[root].lives, l)
	}
	return list
}

// successors prefers a live account at the target. A live account has none, because
// a restore can create a second account beside a renamed one.
func (s *survey) successors(lives []*life) map[*life]*life {
	found, passed := map[*life]*life{}, map[*life]bool{}
	for _, l := range lives {
		passed[l] = true
		for _, id := range l.former {
			earlier := s.byID[id]
			if earlier == nil || earlier.where == inStore || passed[earlier] { // so there is no loop
				continue
			}
			isLiveInside := l.where == inStore && l.inside
			if other := found[earlier]; other == nil || isLiveInside && !other.inside {
				found[earlier] = l
			}
		}
	}
	return found
}

// hadTarget reports whether the owner has had the very path, and not only one below it.
func (s *survey) hadTarget(o *owner) bool {
	return o.root.inside || slices.ContainsFunc(o.lives, func(l *life) bool { return slices.Contains(l.paths, s.storePath()) })
}

// addresses returns the paths at or below the target that some lives have had.
func (s *survey) addresses(lives ...*life) (paths []string) {
	for _, l := range lives {
		paths = append(paths, slices.DeleteFunc(slices.Clone(l.paths), func(p string) bool { return !s.isAtTarget(p) || migration.IsStage(p) })...)
	}
	return paths
}

// relation says why an owner is listed.
func (s *survey) relation(o *owner) string {
	addresses := s.addresses(o.lives...)
	switch {
	case o.root.inside && o.root.where == inStore:
		return "it has the path now"
	case o.root.inside:
		return "it had the path when it was removed"
	case len(addresses) > 0:
		return "it was moved from " + s.Root() + addresses[0]
	case o.root.copyOf != nil:
		return s.copyRelation(o.root.copyOf)
	case s.isRestored(o):
		return "a restore has copied the same mail between the two accounts"
	}
	return "it cannot be identified; it has the number that the account has in a restored store, but another time of creation"
}

// isRestored reports whether a restore links an owner with another wanted life.
func (s *survey) isRestored(o *owner) bool {
	own := identities{}
	own.add(o.root.ids...)
	return len(o.root.former) > 0 || slices.ContainsFunc(s.lives, func(l *life) bool { return l.wanted && own.hasAny(l.former) })
}
