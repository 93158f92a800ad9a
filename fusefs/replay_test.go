package fusefs

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"pillarbox/objstore"
)

// The helper's requests during a rename must not reach the store. This mount has none.
func TestReplayNeedsNoStore(t *testing.T) {
	const thread = 42
	source, target, file := objstore.MakeIno(5, 2), objstore.MakeIno(5, 3), objstore.MakeIno(5, 4)
	rp := &replay{
		event: objstore.Event{Kind: objstore.Moved, Ino: file, Type: objstore.ModeRegular, Dir: source, Name: "a", NewDir: target, NewName: "b"},
		attrs: map[objstore.Ino]objstore.Attr{
			source: {Ino: source, Mode: objstore.ModeDir},
			file:   {Ino: file, Mode: objstore.ModeRegular, Size: 10},
		},
	}
	helper := new(helperThread)
	helper.replay.Store(rp)
	r := &raw{shared: true, events: &events{helper: new(helperPool)}}
	r.events.helper.threads.Store(&map[uint32]*helperThread{thread: helper})
	r.handles.journal = &journal{journalFile: new(journalFile)}
	header := func(ino objstore.Ino) fuse.InHeader {
		return fuse.InHeader{NodeId: uint64(ino), Caller: fuse.Caller{Pid: thread}}
	}
	lookup := func(dir objstore.Ino, name string) (objstore.Ino, fuse.Status) {
		in, out := header(dir), fuse.EntryOut{}
		st := r.Lookup(nil, &in, name, &out)
		return objstore.Ino(out.NodeId), st
	}
	getAttr := func(ino objstore.Ino) fuse.Status {
		return r.GetAttr(nil, &fuse.GetAttrIn{InHeader: header(ino)}, new(fuse.AttrOut))
	}

	if ino, st := lookup(source, "a"); ino != file || !st.Ok() || !getAttr(source).Ok() {
		t.Errorf("old name: inode %v, %v", ino, st)
	}
	if ino, st := lookup(target, "b"); ino != 0 || !st.Ok() {
		t.Errorf("new name: inode %v, %v", ino, st)
	}

	size := &kernelSize{tracked: true, valid: 10, least: 10, most: 10}
	r.handles.files = map[objstore.Ino]*openFile{file: {size: size}}
	if ino, _ := lookup(source, "a"); ino != file {
		t.Errorf("an open file with the kernel's size: inode %v", ino)
	}
	size.most = 20 // a local write
	if ino, _ := lookup(source, "a"); ino != placeholder(&rp.event).Ino || !rp.substituted {
		t.Errorf("an open file with an outdated size: inode %v", ino)
	}
	var created fuse.EntryOut
	if st := r.Mknod(nil, &fuse.MknodIn{InHeader: header(target)}, "b", &created); !st.Ok() || created.NodeId == uint64(file) {
		t.Errorf("MKNOD would set an open file's size: %v", st)
	}

	if _, st := lookup(source, ".."); st != statusStale || getAttr(target) != statusStale {
		t.Errorf("requests for missing data: %v", st)
	}
	if attrs, path := rp.begin(rp.event, nil); len(attrs) != 1 || attrs[0] != target || len(path) != 1 || path[0] != source {
		t.Errorf("the next attempt reads attributes of %v and names of %v", attrs, path)
	}
}

func TestReduceEvent(t *testing.T) {
	const source, target, file = 2, 3, 4
	move := objstore.Event{Kind: objstore.Moved, Ino: file, Dir: source, Name: "a", NewDir: target, NewName: "b"}
	for cached, want := range map[[2]objstore.Ino]objstore.Event{
		{source, target}: move,
		{source}:         {Kind: objstore.Removed, Ino: file, Dir: source, Name: "a"},
		{target}:         {Kind: objstore.Created, Ino: file, Dir: target, Name: "b"},
		{file}:           {Kind: objstore.Modified, Ino: file},
		{}:               {},
	} {
		got, ok := reduceEvent(move, func(ino objstore.Ino) bool { return ino == cached[0] || ino == cached[1] })
		if ok != (want.Kind != 0) || ok && got != want {
			t.Errorf("with %v cached: %v, %v; want %v", cached, got, ok, want)
		}
	}
}
