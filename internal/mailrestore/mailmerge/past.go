package mailmerge

import (
	"context"
	"slices"
	"time"

	"pillarbox/objstore"
)

// Past is the evidence that a volume of a source and one of another store have been one.
// Volume IDs, inode numbers and log positions prove nothing: both sides of a fork issue the same.
type Past struct {
	// Proven means that an inode has the same ctime in both. No program can set that.
	Proven bool
	// Likely means that an inode has the same mtime or atime, as two copies of a template would.
	Likely bool
	// Horizon is the highest inode number that was certainly issued before the fork. The other
	// store has had every name with a lower cookie.
	Horizon uint64
}

// ComparePast looks up a volume's inodes in another store, the newest first. They must be sorted by number.
// The function inode returns nil for one that the other store lacks.
func ComparePast(ctx context.Context, inodes []objstore.Attr, inode func(context.Context, objstore.Ino) (*objstore.Attr, error)) (past Past, _ error) {
	for _, a := range slices.Backward(inodes) {
		there, err := inode(ctx, a.Ino)
		switch {
		case err != nil:
			return past, err
		case there == nil:
			continue
		}
		past.Proven = there.Ctime == a.Ctime
		if past.Proven || createdAtOnce(a, *there) {
			past.Horizon = max(past.Horizon, a.Ino.Local())
		}
		if a.IsDir() && there.Atime == a.Atime || !a.IsDir() && a.Size > 0 && LooksAlike(*there, a) {
			past.Likely = true
		}
		if past.Proven {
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

// Stamp is the size and the mtime of a file, which a move and a copy preserve.
type Stamp struct {
	size  uint64
	mtime int64
}

// StampOf takes a file's attributes.
func StampOf(a objstore.Attr) Stamp { return Stamp{a.Size, a.Mtime} }

// LooksAlike reports whether two files have one Stamp.
func LooksAlike(a, b objstore.Attr) bool { return StampOf(a) == StampOf(b) }
