package diskcache

import (
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// founderFile names the cluster that the cached chunks came from.
const founderFile = ".founder"

// bind ties the directory to a cluster, and empties it if it belonged to another one.
// A cluster that was rebuilt from a backup keeps the store ID, but its volumes repeat
// the chunk IDs that they had issued after the backup.
func (d *directory) bind(founder string) error {
	if founder == "" { // a single-node store caches only chunks with a session in their ID
		return nil
	}
	previous, err := d.root.ReadFile(founderFile)
	switch {
	case errors.Is(err, fs.ErrNotExist): // new, or filled by an older release
		_ = d.root.WriteFile(founderFile, []byte(founder), 0o600) // a read-only or full cache is still usable
		return nil
	case err != nil || string(previous) == founder:
		return err
	}
	if err := d.empty(); err != nil {
		return fmt.Errorf("remove the chunks of an earlier cluster: %w", err)
	}
	return d.root.WriteFile(founderFile, []byte(founder), 0o600)
}

// empty durably removes all chunks.
func (d *directory) empty() error {
	for i := range shards {
		if err := d.root.RemoveAll(shardDir(i)); err != nil {
			return err
		}
	}
	return unix.Syncfs(int(d.lock.Fd()))
}
