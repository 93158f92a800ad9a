package osd

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/compress"
	"pillarbox/objstore/ec"
)

func wantStoredChunk(t *testing.T, o *OSD, id objstore.ChunkID, want []byte) {
	t.Helper()
	if got, err := o.FetchChunk(t.Context(), id); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("chunk %v has other contents, or fails: %v", id, err)
	}
}

// damageStoredText changes the first byte of a text in every segment below dir that has it.
func damageStoredText(t *testing.T, dir string, text []byte) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(dir, "chunks"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(b, text) {
			return err
		}
		return os.WriteFile(path, bytes.ReplaceAll(b, text, append([]byte{^text[0]}, text[1:]...)), 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPooledChunkIsImmutable(t *testing.T) {
	dir := t.TempDir()
	o := open(t, dir)
	id := objstore.ChunkID{Ino: objstore.MakeIno(1, 5), Version: objstore.PooledVersion(1, 1, 1)}
	first := []byte("the first contents")
	for _, then := range []func(){
		func() {},
		func() {
			crash(t, o)
			opt := testOptions(dir)
			opt.Follows = true // otherwise the start removes the chunk, because no file refers to it
			var err error
			o, err = Open(t.Context(), opt)
			require(t, err)
			t.Cleanup(func() { require(t, o.Close()) })
		},
		func() {
			if err := o.eng.FlushAll(); err != nil {
				t.Fatal(err)
			}
		},
	} {
		if err := o.PutChunk(t.Context(), id, first); err != nil { // a retry from the second round on
			t.Fatal(err)
		}
		then()
		for _, other := range [][]byte{[]byte("the other contents"), first[:5], append(bytes.Clone(first), 0)} {
			if err := o.PutChunk(t.Context(), id, other); !errors.Is(err, objstore.ErrChunkConflict) {
				t.Fatalf("put %q: %v", other, err)
			}
		}
		wantStoredChunk(t, o, id, first)
	}

	damageStoredText(t, dir, first)
	if _, err := o.FetchChunk(t.Context(), id); !errors.Is(err, objstore.Corrupt) {
		t.Fatalf("read the damaged copy: %v", err)
	}
	if err := o.PutChunk(t.Context(), id, first); err != nil {
		t.Fatalf("replace the damaged copy: %v", err)
	}
	wantStoredChunk(t, o, id, first)
}

func TestOneOfConcurrentPutsWins(t *testing.T) {
	o := open(t, t.TempDir())
	id := objstore.ChunkID{Ino: objstore.MakeIno(1, 5), Version: objstore.PooledVersion(1, 1, 1)}
	contents := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 1<<20) }
	var puts sync.WaitGroup
	errs := make([]error, 8)
	for i := range errs {
		puts.Go(func() { errs[i] = o.PutChunk(t.Context(), id, contents(i)) })
	}
	puts.Wait()
	accepted := 0
	for i, err := range errs {
		if err == nil {
			accepted++
			wantStoredChunk(t, o, id, contents(i))
		} else if !errors.Is(err, objstore.ErrChunkConflict) {
			t.Error(err)
		}
	}
	if accepted != 1 {
		t.Errorf("%d puts succeeded", accepted)
	}
}

func TestShardsConflict(t *testing.T) {
	code, err := ec.New(2, 1)
	if err != nil {
		t.Fatal(err)
	}
	shards := func(data string) [][]byte {
		s, err := code.Encode([]byte(data))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	one, two, longer := shards("one."), shards("two."), shards("longer")
	damaged := bytes.Clone(one[0])
	damaged[ec.HeaderSize]++
	for name, c := range map[string]struct {
		stored, offered []byte
		want            bool
	}{
		"retry":                      {one[0], one[0], false},
		"repair":                     {damaged, one[0], false},
		"other index":                {one[0], one[1], false},
		"other contents":             {one[0], two[0], true},
		"other index and other size": {one[0], longer[1], true},
	} {
		if got := shardsConflict(c.stored, c.offered); got != c.want {
			t.Errorf("%s: conflict is %t", name, got)
		}
	}
}

func TestBlockListIsComparedByContents(t *testing.T) {
	o := open(t, t.TempDir())
	id := objstore.ChunkID{Ino: objstore.MakeIno(1, 5), Version: objstore.PooledVersion(1, 1, 1)}
	first := bytes.Repeat([]byte("the first contents"), 10_000)
	for _, codec := range []compress.Codec{compress.Base64, compress.None} {
		require(t, o.PutBlocks(t.Context(), id, blocklist.Encode(nil, codec, first)))
		other := append(bytes.Clone(first[:len(first)-1]), '!')
		if err := o.PutBlocks(t.Context(), id, blocklist.Encode(nil, codec, other)); !errors.Is(err, objstore.ErrChunkConflict) {
			t.Fatalf("put other contents: %v", err)
		}
		wantStoredChunk(t, o, id, first)
	}
}
