package cachefs

import (
	"context"
	"sync"

	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
)

// mutableGeneration inodes take about 4 MiB.
const mutableGeneration = 200_000

// mutableFiles remembers the recently used inodes that had the name of a mutable file,
// because neither an open nor a write carries a name.
type mutableFiles struct {
	mu            sync.Mutex // a leaf
	recent, older map[objstore.Ino]bool
}

func (m *mutableFiles) note(name string, ino objstore.Ino) {
	if mutable.IsName(name) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.add(ino)
	}
}

func (m *mutableFiles) add(ino objstore.Ino) {
	if m.recent == nil || len(m.recent) >= mutableGeneration {
		m.older, m.recent = m.recent, map[objstore.Ino]bool{}
	}
	m.recent[ino] = true
}

// mark returns the context in which the store chooses a file's pool, or decides to retain its data.
func (m *mutableFiles) mark(ctx context.Context, ino objstore.Ino) context.Context {
	if !m.has(ino) {
		return ctx
	}
	return mutable.Mark(ctx)
}

// has counts as a use of the inode.
func (m *mutableFiles) has(ino objstore.Ino) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.recent[ino] && !m.older[ino] {
		return false
	}
	m.add(ino)
	return true
}
