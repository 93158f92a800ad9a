package rescue

import (
	"context"
	"slices"
	"time"

	"pillarbox/objstore"
)

// commonPast is the evidence that a volume of the source and one of another store have been one.
// Volume IDs, inode numbers and log positions prove nothing: both sides of a fork issue the same.
type commonPast struct {
	// proven means that an inode has the same ctime in both. No program can set that.
	proven bool
	// likely means that an inode has the same mtime or atime, as two copies of a template would.
	likely bool
	// horizon is the highest inode number that was certainly issued before the fork. The other
	// store has had every name with a lower cookie.
	horizon uint64
}

// compareHistory looks up a volume's inodes in another store, the newest first.
func compareHistory(ctx context.Context, nodes []*node, other Store) (past commonPast, _ error) {
	for _, n := range slices.Backward(nodes) {
		there, err := other.inode(ctx, n.attr.Ino)
		switch {
		case err != nil:
			return past, err
		case there == nil:
			continue
		}
		past.proven = there.Ctime == n.attr.Ctime
		if past.proven || createdAtOnce(n.attr, *there) {
			past.horizon = max(past.horizon, n.attr.Ino.Local())
		}
		if n.attr.IsDir() && there.Atime == n.attr.Atime || !n.attr.IsDir() && n.attr.Size > 0 && isTwin(*there, n.attr) {
			past.likely = true
		}
		if past.proven {
			break
		}
	}
	return past, nil
}

// createdAtOnce reports whether two inodes have the same creation time. That is the atime,
// unless a program has set it, which then gives whole seconds or an old time.
func createdAtOnce(a, b objstore.Attr) bool {
	age := time.Duration(a.Ctime - a.Atime)
	return a.Atime == b.Atime && a.Atime%int64(time.Second) != 0 && age >= 0 && age < time.Second
}

func isTwin(a, b objstore.Attr) bool { return a.Size == b.Size && a.Mtime == b.Mtime }

// had reports whether the other store has had a name.
func (p commonPast) had(n *node) bool { return n.cookie < p.horizon }

// deletedIn reports whether the other store has had a file, and has deleted it.
func (p commonPast) deletedIn(ctx context.Context, other Store, n *node) (bool, error) {
	if !p.had(n) {
		return false, nil
	}
	there, err := other.inode(ctx, n.attr.Ino)
	return err == nil && (there == nil || there.Nlink == 0), err
}
