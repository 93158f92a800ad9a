package fusefs

import (
	"context"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/cachefs"
	"pillarbox/fusefs/internal/kernelcache"
	"pillarbox/fusefs/internal/wire"
	"pillarbox/objstore"
)

// createAttempts bounds the attempts of a CREATE whose name other hosts keep creating and removing.
const createAttempts = 16

// createOrOpen handles O_CREAT without O_EXCL. The kernel has found the name absent, but another
// host may have created it since.
func (r *raw) createOrOpen(in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	for range createAttempts {
		if st := r.create(opCreate, in, name, out); st != fuse.Status(unix.EEXIST) {
			return st
		}
		a, err := r.fs.Lookup(r.ctx, objstore.Ino(in.NodeId), name)
		switch {
		case objstore.Gone(err):
			continue
		case err != nil:
			return r.status(opCreate, &in.InHeader, err)
		case !isOwnFile(&a, in.Uid):
			return wire.Stale // the kernel looks the name up again, and checks its type and permissions
		}
		if st := r.openExisting(in, a.Ino, out); st != wire.Stale && st != fuse.ENOENT {
			return st
		}
	}
	return wire.Stale
}

// isOwnFile reports whether a user may certainly open a file in any mode. The kernel checks no
// permission after a CREATE.
func isOwnFile(a *objstore.Attr, uid uint32) bool {
	return a.Uid == uid && a.Mode&(objstore.ModeType|unix.S_ISUID|unix.S_ISGID|0o600) == objstore.ModeRegular|0o600
}

// openExisting responds to a CREATE with an existing file.
func (r *raw) openExisting(in *fuse.CreateIn, ino objstore.Ino, out *fuse.CreateOut) fuse.Status {
	header := in.InHeader
	header.NodeId = uint64(ino)
	if st := r.Open(nil, &fuse.OpenIn{InHeader: header, Flags: in.Flags}, &out.OpenOut); !st.Ok() {
		return st
	}
	a, err := r.cache.Sizes.ForceReply(in.Pid, ino, false, func() (a objstore.Attr, err error) {
		if in.Flags&unix.O_TRUNC == 0 {
			return r.fs.GetAttr(r.ctx, ino)
		}
		err = r.guard.ChangeData(r.ctx, in.Pid, ino, func(ctx context.Context) (err error) {
			a, err = r.fs.SetAttr(ctx, objstore.SetAttr{Ino: ino, Set: objstore.SetSize}, false, cachefs.Caller{Uid: in.Uid, Gid: in.Gid})
			return err
		})
		return a, err
	})
	if err != nil {
		r.Release(nil, &fuse.ReleaseIn{InHeader: header, Fh: out.Fh, Flags: in.Flags})
		return r.status(opCreate, &header, r.guard.KickIfRefused(in.Pid, ino.Volume(), err))
	}
	r.fillEntry(kernelcache.Ticket{}, &a, &out.EntryOut)
	return fuse.OK
}
