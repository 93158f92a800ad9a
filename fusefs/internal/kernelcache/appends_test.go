package kernelcache

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
)

func TestReadOvertakesAppend(t *testing.T) {
	type read struct {
		thread uint32
		off    uint64
	}
	from := func(thread uint32) fuse.InHeader { return fuse.InHeader{Caller: fuse.Caller{Pid: thread}} }
	for name, c := range map[string]struct {
		reads  []read // of one page each
		writer uint32
		want   bool
	}{
		"no read":                           {nil, 1, false},
		"another thread's read":             {[]read{{2, 4096}}, 1, true},
		"followed by an earlier page":       {[]read{{2, 4096}, {1, 0}}, 1, true},
		"followed by the writer's own read": {[]read{{2, 4096}, {1, 4096}}, 1, false},
		"only an earlier page":              {[]read{{2, 0}}, 1, false},
		"threads of another namespace":      {[]read{{0, 4096}}, 0, true},
	} {
		k := NewSize()
		for _, r := range c.reads {
			k.NoteRead(&fuse.ReadIn{InHeader: from(r.thread), Offset: r.off, Size: 4096})
		}
		write := &fuse.WriteIn{InHeader: from(c.writer), Offset: 5000, Size: 700}
		if got := k.overtaken(write); got != c.want || k.overtaken(write) {
			t.Errorf("%s: the first append is overtaken: %v; want %v, and never the second", name, got, c.want)
		}
	}
}
