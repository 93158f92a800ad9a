package inotify

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/fusefs/internal/kernelcache"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const helperTID = 42

var (
	source, target, file = objstore.MakeIno(5, 2), objstore.MakeIno(5, 3), objstore.MakeIno(5, 4)
	move                 = objstore.Event{Kind: objstore.Moved, Ino: file, Type: objstore.ModeRegular, Dir: source, Name: "a", NewDir: target, NewName: "b"}
)

// host surrounds a cluster's Replayer. Requests that pass the wrapper fail with ENOSYS.
type host struct {
	*testing.T
	Store // nil, like the next two: an unexpected call panics
	kernelcache.Kernel
	Mount

	replayer *Replayer
	fs       fuse.RawFileSystem
	thread   *helperThread
	open     map[objstore.Ino]*kernelcache.Size
	syscall  func() fuse.Status // sends the requests of the helper's call
	calls    int
}

func newHost(t *testing.T) *host {
	h := &host{T: t, open: map[objstore.Ino]*kernelcache.Size{}}
	cache, _ := kernelcache.NewCluster(kernelcache.Config{Kernel: h, OpenFile: func(ino objstore.Ino) *kernelcache.Size { return h.open[ino] }})
	h.replayer = New(Config{
		Base: t.Context(), Command: []string{"unused"}, Store: h, Cache: cache, Journal: new(Journal),
		Log: slog.New(slog.DiscardHandler), Stalled: func(objstore.VolumeID) bool { return false },
	})
	cache.SetHelper(h.replayer)
	h.fs = h.replayer.Wrap(fuse.NewDefaultRawFileSystem(), h)
	h.thread = &helperThread{id: helperTID, requests: h, responses: make(chan helperResponse, 1)}
	h.replayer.helper.threads.Store(&map[uint32]*helperThread{helperTID: h.thread})
	h.replayer.helper.idle <- h.thread
	return h
}

// Write receives a request to the helper.
func (h *host) Write(request []byte) (int, error) {
	h.calls++
	var response helperResponse
	if st := h.syscall(); !st.Ok() {
		response = helperResponse{Error: st.String(), Errno: unix.Errno(st)}
	}
	h.thread.responses <- response
	return len(request), nil
}

func (*host) HasInode(objstore.Ino) bool { return true }

func (*host) Count(_ *fuse.InHeader, _ uint64, _ time.Time, st fuse.Status) fuse.Status { return st }

func (h *host) GetAttr(ctx context.Context, ino objstore.Ino) (objstore.Attr, error) {
	if h.replayer.IsReplaying(helperTID) || !objstore.Peeks(ctx) {
		h.Errorf("inode %v is read under the kernel's locks, or recalls a delegation", ino)
	}
	if ino == file {
		return objstore.Attr{Ino: ino, Mode: objstore.ModeRegular, Size: 10}, nil
	}
	return objstore.Attr{Ino: ino, Mode: objstore.ModeDir, Parent: objstore.VolumeRoot(5)}, nil
}

func (*host) ReadDir(context.Context, objstore.Ino, uint64, int, bool) ([]objstore.DirEntry, error) {
	return []objstore.DirEntry{{Name: "tmp", Ino: source}}, nil
}

func (h *host) replay(ev objstore.Event, wantCalls int, call func() fuse.Status) {
	h.Helper()
	h.syscall, h.calls = call, 0
	if err := h.replayer.replayEvent(h.Context(), ev, false); err != nil || h.calls != wantCalls {
		h.Errorf("the replay took %d calls, not %d: %v", h.calls, wantCalls, err)
	}
}

func header(ino objstore.Ino) fuse.InHeader {
	return fuse.InHeader{NodeId: uint64(ino), Caller: fuse.Caller{Pid: helperTID}}
}

func (h *host) lookup(dir objstore.Ino, name string) (objstore.Ino, fuse.Status) {
	in, out := header(dir), fuse.EntryOut{}
	st := h.fs.Lookup(nil, &in, name, &out)
	return objstore.Ino(out.NodeId), st
}

func (h *host) wantEntry(dir objstore.Ino, name string, want objstore.Ino) {
	h.Helper()
	if ino, st := h.lookup(dir, name); ino != want || !st.Ok() {
		h.Errorf("%q is inode %v (%v), not %v", name, ino, st, want)
	}
}

func TestWrapperAnswersOnlyHelper(t *testing.T) {
	h := newHost(t)
	sendAll := func(thread uint32, want fuse.Status) {
		in, entry, list := header(source), new(fuse.EntryOut), fuse.NewDirEntryList(make([]byte, 1000), 0)
		in.Pid = thread
		for name, st := range map[string]fuse.Status{
			"lookup":      h.fs.Lookup(nil, &in, "a", entry),
			"getattr":     h.fs.GetAttr(nil, &fuse.GetAttrIn{InHeader: in}, &fuse.AttrOut{}),
			"setattr":     h.fs.SetAttr(nil, &fuse.SetAttrIn{SetAttrInCommon: fuse.SetAttrInCommon{InHeader: in}}, &fuse.AttrOut{}),
			"mknod":       h.fs.Mknod(nil, &fuse.MknodIn{InHeader: in}, "a", entry),
			"mkdir":       h.fs.Mkdir(nil, &fuse.MkdirIn{InHeader: in}, "a", entry),
			"symlink":     h.fs.Symlink(nil, &in, "x", "a", entry),
			"unlink":      h.fs.Unlink(nil, &in, "a"),
			"rmdir":       h.fs.Rmdir(nil, &in, "a"),
			"rename":      h.fs.Rename(nil, &fuse.RenameIn{InHeader: in}, "a", "b"),
			"readdir":     h.fs.ReadDir(nil, &fuse.ReadIn{InHeader: in}, list),
			"readdirplus": h.fs.ReadDirPlus(nil, &fuse.ReadIn{InHeader: in}, list),
		} {
			if st != want {
				t.Errorf("%s by thread %d: got %v, want %v", name, thread, st, want)
			}
		}
	}
	h.replay(move, 1, func() fuse.Status {
		sendAll(helperTID, fuse.OK)
		sendAll(helperTID+1, fuse.ENOSYS)
		h.wantEntry(source, "a", file)
		h.wantEntry(target, "b", 0)
		return fuse.OK
	})
	sendAll(helperTID, fuse.ENOSYS)
}

func TestReplayNeverChangesSizeOfOpenFile(t *testing.T) {
	for size, want := range map[uint64]objstore.Ino{10: file, 20: placeholder(&move).Ino} {
		h := newHost(t)
		h.open[file] = kernelcache.NewSize()
		truncate := func() (objstore.Attr, error) { return objstore.Attr{Size: size}, nil }
		if _, err := h.replayer.cache.Sizes.ForceReply(1, file, true, truncate); err != nil {
			t.Fatal(err)
		}
		h.replay(move, 1, func() fuse.Status {
			h.wantEntry(source, "a", want)
			if _, substituted := h.thread.replay.Load().outcome(); substituted != (want != file) {
				t.Errorf("at size %d, the file's own watches get another event: %t", size, substituted)
			}
			var created fuse.EntryOut
			if st := h.fs.Mknod(nil, &fuse.MknodIn{InHeader: header(target)}, "b", &created); !st.Ok() || created.NodeId == uint64(file) {
				t.Errorf("MKNOD would set an open file's size: %v", st)
			}
			return fuse.OK
		})
	}
}

func TestReplayReadsMissingDataBetweenCalls(t *testing.T) {
	h := newHost(t)
	h.replay(move, 2, func() fuse.Status {
		return h.fs.GetAttr(nil, &fuse.GetAttrIn{InHeader: header(file + 1)}, &fuse.AttrOut{})
	})
	h.replay(move, 2, func() fuse.Status {
		parent, st := h.lookup(source, "..")
		if !st.Ok() {
			return st
		}
		list := fuse.NewDirEntryList(make([]byte, 1000), 0)
		if st := h.fs.ReadDir(nil, &fuse.ReadIn{InHeader: header(parent)}, list); !bytes.Contains(list.Bytes(), []byte("tmp")) {
			t.Errorf("the parent's listing lacks the directory: %v", st)
		}
		h.wantEntry(parent, "tmp", source)
		return fuse.OK
	})
}

// The helper's call can wait for the inode's lock behind a chmod, and the kernel stores its response.
func TestReplayDoesNotUndoChmod(t *testing.T) {
	h := newHost(t)
	h.replay(objstore.Event{Kind: objstore.Touched, Ino: source}, 2, func() fuse.Status {
		if h.calls == 1 {
			h.replayer.cache.AccessChanged(source)
		}
		return h.fs.SetAttr(nil, &fuse.SetAttrIn{SetAttrInCommon: fuse.SetAttrInCommon{InHeader: header(source)}}, &fuse.AttrOut{})
	})
}

func TestWithoutHelperNothingWaits(t *testing.T) {
	r := New(Config{Cache: kernelcache.NewSingleNode(kernelcache.Config{}, 0), Journal: new(Journal)})
	r.Start()
	defer r.Close()
	r.Add(move)
	r.ForceAcrossPause(file, time.Hour)
	if !wait.Closed(r.Force(file)) || len(r.Pending()) > 0 {
		t.Errorf("events are queued: %v", r.Pending())
	}
}
