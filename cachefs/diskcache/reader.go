package diskcache

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pillarbox/objstore"
)

// Reader reads the cache of a mount, which may be running. It changes nothing.
type Reader struct{ dir string }

// NewReader uses Dir, Store and Founder of the options. It refuses the chunks of an earlier
// cluster, and a directory that no mount of the store has used.
func NewReader(o Options) (*Reader, error) {
	r := &Reader{filepath.Join(o.Dir, o.Store)}
	if _, err := os.ReadDir(r.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s is not a disk cache of this store: %w", o.Dir, err)
	} else if err != nil {
		return nil, fmt.Errorf("read the disk cache: %w", err)
	}
	switch founder, err := os.ReadFile(filepath.Join(r.dir, founderFile)); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("read the disk cache: %w", err)
	case string(founder) != o.Founder:
		return nil, fmt.Errorf("the disk cache %s belongs to an earlier cluster", r.dir)
	}
	return r, nil
}

// Chunk returns the cached bytes of a chunk. It fails with NotFound or Corrupt if there is no good copy.
func (r *Reader) Chunk(id objstore.ChunkID) ([]byte, error) {
	name := filepath.Join(r.dir, shardDir(shardOf(id.Ino)), nameOf(id))
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", name, objstore.NotFound)
	} else if err != nil {
		return nil, err
	}
	length, sums, err := parseHead(id, b)
	if err != nil || len(b) != headLen(length)+length || !check(sums, 0, b[headLen(length):]) {
		return nil, fmt.Errorf("%s: %w", name, objstore.Corrupt)
	}
	return b[headLen(length):], nil
}
