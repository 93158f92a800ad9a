package fusefs

import (
	"context"
	"io"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/fusefs/internal/inotify"
	"pillarbox/fusefs/internal/restart"
	"pillarbox/fusefs/internal/wire"
)

// Helper is the main function of the process that repeats other hosts' changes for inotify. It
// executes the requests from in until in ends. The process must then exit.
func Helper(point string, in io.Reader, out io.Writer) error { return inotify.Helper(point, in, out) }

// helperMount implements inotify.Mount.
type helperMount struct{ raw *raw }

// helperOps has the requests that the inotify wrapper answers, by opcode.
var helperOps = [...]struct {
	op           op
	changesNames bool
}{
	wire.OpLookup:      {opLookup, false},
	wire.OpGetAttr:     {opGetAttr, false},
	wire.OpSetAttr:     {opSetAttr, false},
	wire.OpReadDir:     {opReadDir, false},
	wire.OpReadDirPlus: {opReadDirPlus, false},
	wire.OpMknod:       {opMknod, true},
	wire.OpMkdir:       {opMkdir, true},
	wire.OpSymlink:     {opSymlink, true},
	wire.OpUnlink:      {opUnlink, true},
	wire.OpRmdir:       {opRmdir, true},
	wire.OpRename:      {opRename, true},
	wire.OpRename2:     {opRename, true},
}

func (m helperMount) Count(in *fuse.InHeader, newDir uint64, began time.Time, st fuse.Status) fuse.Status {
	request := helperOps[in.Opcode]
	if request.changesNames {
		m.raw.lockMeter.changed(in.Pid, restart.Key{Names: [2]restart.Name{{Dir: in.NodeId}, {Dir: newDir}}}, began)
	}
	return m.raw.meter.done(request.op, in, began, st)
}

func (m helperMount) StatStatus(in *fuse.InHeader, err error) fuse.Status {
	return m.raw.status(opGetAttr, in, err)
}

func (m helperMount) List(ctx context.Context, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	if in.Opcode == wire.OpReadDirPlus {
		return m.raw.readDirPlus(ctx, in, out)
	}
	return m.raw.readDir(ctx, in, out)
}
