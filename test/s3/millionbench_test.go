//go:build scale

package s3

import (
	"crypto/md5"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/host/datadir"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/s3/objects"
	"pillarbox/osd"
	"pillarbox/test/harness"
)

var bucketKeys = flag.Int("bucket-keys", 1_000_000, "number of objects in TestBenchBucketSize")

// inProcess opens a stopped single-node store for the duration of fn.
func (d *deployment) inProcess(data string, fn func(objstore.Store)) {
	ctx, log := d.t.Context(), slog.New(slog.NewTextHandler(d.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	dir, err := datadir.FindStore(data)
	d.must(err)
	m, err := mon.Open(ctx, mon.Options{Dir: dir.File(datadir.MonDir), FSID: dir.Info.FSID, VolumeDepth: dir.Info.VolumeDepth, Log: log})
	d.must(err)
	defer func() { d.must(m.Close()) }()
	cm, err := m.Map(ctx)
	d.must(err)
	session, err := m.NewSession(ctx)
	d.must(err)
	o, err := osd.Open(ctx, osd.Options{Dir: dir.File(datadir.OSDDir), Map: cm, Log: log})
	d.must(err)
	defer func() { d.must(o.Close()) }()
	s, err := stack.Open(ctx, stack.Backend{Map: cm, Session: session, OSDs: client.Embedded(o)}, stack.Options{Log: log})
	d.must(err)
	defer func() { d.must(s.Close()) }()
	fn(s.Store)
}

// TestBenchBucketSize prints the database space of a key, for docs/reference/performance.md. It
// uploads one object for each user, and repeats the gateway's change for the others without HTTP and syncs.
func TestBenchBucketSize(t *testing.T) {
	addr := harness.FreePort(t)
	node := harness.Start(t, harness.Options{Args: []string{"--s3", addr}})
	u := (&deployment{t, harness.Binary(t), node.Mount, addr, []string{"--data", node.Data}}).newTenant("dovecot")
	u.makeBucket("mail")
	body := attachment(600, 0).data
	key := func(i int) string { return nestedKeys(0)(i)[1:] }
	for i := range mailUsers {
		u.must(u.put("mail", key(i), string(body)))
	}
	node.Term()

	u.inProcess(node.Data, func(s objstore.Store) {
		lookup := func(dir objstore.Ino, path string) objstore.Ino {
			for name := range strings.SplitSeq(path, "/") {
				a, err := s.Lookup(t.Context(), dir, name)
				u.must(err)
				dir = a.Ino
			}
			return dir
		}
		bucket := lookup(objects.TopDir, "mail")
		var o objects.Object
		_, err := objects.ReadRecord(t.Context(), s, lookup(bucket, key(0)), objects.ObjectAttr, &o)
		u.must(err)
		for i := mailUsers; i < *bucketKeys; i++ {
			sum := md5.Sum([]byte(key(i))) // as if each body were different
			o.ETag, o.Mtime = fmt.Sprintf("%x", sum), time.Now().UnixNano()
			record, err := json.Marshal(&o)
			u.must(err)
			_, err = s.Apply(t.Context(), objstore.PutFile{
				Path: objstore.FilePath{Top: bucket, Names: strings.Split(key(i), "/")}, Mode: 0o600, Mtime: o.Mtime, Record: record,
				Body: []objstore.Extent{{Len: uint32(len(body)), Kind: objstore.Resident, Data: body}},
			}, objstore.Ordered)
			u.must(err)
		}
	})

	sizes := map[string]int64{}
	u.must(filepath.WalkDir(node.Data, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			sizes[strings.TrimPrefix(filepath.Dir(path), node.Data)] += info.Size()
		}
		return err
	}))
	for dir, size := range sizes {
		t.Logf("%s: %d bytes, or %d for each of %d keys", dir, size, size/int64(*bucketKeys), *bucketKeys)
	}
	node.Restart()
	u.reads("mail", key(*bucketKeys-1), string(body))
}
