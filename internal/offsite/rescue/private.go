package rescue

import (
	"context"

	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/mailmerge"
)

// offer returns a file with the attributes that give it no more readers in a directory of the new primary than it had.
func (r *rescuer) offer(ctx context.Context, src, dir *node) (mailmerge.File, error) {
	file := r.from.file(src)
	if src.attr.Mode&0o077 == 0 {
		return file, nil
	}
	now, err := reach.InStore(ctx, r.to.FS, dir.path())
	reach.Lost(r.rightsAbove(ctx, src), now).Confine(&file.Attr)
	return file, err
}

// rightsAbove returns the rights of the source's directories above a node.
func (r *rescuer) rightsAbove(ctx context.Context, src *node) (was reach.Path) {
	for n := src.parent; n != nil; n = n.parent {
		above := n.attr
		if n.parent == nil {
			above, _ = r.from.GetAttr(ctx, rootDir) // most disks of a cluster lack it
		}
		if above.IsDir() && above.Ino == 0 { // a placeholder
			was = append(was, reach.OnlyRoot...)
		} else if above.IsDir() {
			was = append(was, reach.OfAttr(above))
		}
	}
	return was
}
