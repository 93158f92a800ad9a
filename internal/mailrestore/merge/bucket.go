package merge

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
)

var (
	errObjectsElsewhere = errors.New("--to takes only messages, and the objects of a bucket return only to their keys; leave it out")
	errKeyTaken         = errors.New("another object has its key now; rename or delete that one, and repeat the command")
)

// IsBucket reports whether the gateway has created the volume. After an error, the names of its files decide how they return.
func (t *Tree) IsBucket(ctx context.Context) bool {
	if t.bucket == nil {
		owner, _ := t.From.BucketOwner(ctx, t.Volume)
		t.bucket = new(owner != "")
	}
	return *t.bucket
}

// HasObject reports whether a file of the tree may have been uploaded to a bucket.
func (t *Tree) HasObject(ctx context.Context, f *File) bool {
	return f.Attr.IsRegular() && f.Attr.HasXattr && t.IsBucket(ctx)
}

// CheckTo refuses RestoreOptions.To for a path in a bucket, whose objects it would leave out.
func (r *Restore) CheckTo(ctx context.Context, t *Tree) error {
	if !r.To.IsSet() || !mountpoint.Within(r.Path, t.Top.Path) {
		return nil
	}
	if t.IsBucket(ctx) && !t.isMailAccount(ctx, r.Live) {
		return errObjectsElsewhere
	}
	return nil
}

// compareObject returns unix.EEXIST only if the object that has a file's key has its contents too.
func (p *Plan) compareObject(ctx context.Context, f *File) error {
	live := &mailmerge.Live{Path: f.Path(), Attr: p.Live.Stat(f.Path())}
	if !live.Attr.IsRegular() || live.Attr.Size != f.Attr.Size {
		return errKeyTaken
	}
	equal, doubt, err := p.Comparer.Equal(ctx, f.Attr, live)
	if equal {
		return unix.EEXIST
	}
	return cmp.Or(err, doubt, errKeyTaken)
}
