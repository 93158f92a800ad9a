package stack

import (
	"log/slog"

	"github.com/dustin/go-humanize"

	"pillarbox/cachefs/diskcache"
	"pillarbox/objstore/fault"
)

// minMemory gives every share of Memory enough to work with.
const minMemory = 32 << 20

// CacheOptions size the caches, in bytes.
type CacheOptions struct {
	Memory int64 // for all caches and write buffers; 0 for their defaults

	Dir   string // of the disk cache; "" for none
	Size  int64  // of the disk cache
	Free  int64  // to leave free on its disk
	Ahead int64  // to prefetch for each reader of a mailbox
}

// Memory divides CacheOptions.Memory, in bytes.
type Memory struct {
	Dirty    int64 // uncommitted writes
	Bodies   int64 // of small open files
	Queue    int64 // bodies waiting to be written to the disk cache
	Metadata int64 // the rest
	Total    int64
}

// Shares divides the memory among the caches.
func (o CacheOptions) Shares() (m Memory, err error) {
	if o.Memory == 0 {
		return m, nil
	}
	if o.Memory < minMemory {
		return m, fault.Usage.Errorf("--cache-memory %s: must be 32MiB or more", humanize.IBytes(uint64(max(o.Memory, 0))))
	}
	m = Memory{Total: o.Memory, Dirty: min(64<<20, o.Memory/3), Bodies: min(32<<20, o.Memory/6)}
	if o.Dir != "" {
		m.Queue = min(32<<20, o.Memory/6)
	}
	m.Metadata = m.Total - m.Dirty - m.Bodies - m.Queue
	return m, nil
}

// Validate refuses sizes that cannot work.
func (o CacheOptions) Validate() error {
	m, err := o.Shares()
	if err != nil || o.Dir == "" {
		return err
	}
	disk := o.disk("any", m, nil)
	if err := disk.Validate(); err != nil {
		return fault.Usage.Errorf("%w", err)
	}
	return nil
}

func (o CacheOptions) disk(fsid string, m Memory, log *slog.Logger) diskcache.Options {
	return diskcache.Options{Dir: o.Dir, Store: fsid, Size: o.Size, Free: o.Free, Queue: m.Queue, Log: log}
}
