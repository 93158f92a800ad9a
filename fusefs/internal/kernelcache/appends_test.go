package kernelcache

import (
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pillarbox/objstore"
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

func TestOwnWriteNeedsNoAnnouncement(t *testing.T) {
	const writer = 1
	force := func(f *fake, c *Cache) {
		_, err := c.Sizes.ForceReply(2, file.Ino, true, func() (objstore.Attr, error) { return objstore.Attr{Size: 100}, nil })
		if err != nil {
			f.Fatal(err)
		}
	}
	again := []string{"pages 100+50", "extend 150"}
	for name, tc := range map[string]struct {
		writer, reader uint32
		between        func(*fake, *Cache)
		want           []string
	}{
		"the writer":        {writer, writer, nil, nil},
		"another thread":    {writer, 2, nil, []string{"extend 150"}},
		"another namespace": {0, 0, nil, []string{"extend 150"}},
		"a short read":      {writer, writer, func(f *fake, _ *Cache) { f.open.EndsAt(100) }, again},
		"a truncation":      {writer, writer, force, again},
	} {
		inCluster(t, func(f *fake, c *Cache, _ *Cluster) {
			f.size = 100
			c.Opened(f.open, f, writer, unix.O_APPEND)
			f.wantCalls("open", "extend 100")
			f.size = 150
			c.Sizes.Wrote(f.open, f, &fuse.WriteIn{InHeader: fuse.InHeader{Caller: fuse.Caller{Pid: tc.writer}}, Offset: 100, Size: 50}, 100)
			if tc.between != nil {
				tc.between(f, c)
			}
			c.Sizes.Publish(f.Context(), tc.reader, &objstore.Attr{Ino: file.Ino, Size: f.size})
			f.wantCalls(name, tc.want...)
		})
	}
}
