package keep

import (
	"maps"
	"slices"
	"strings"
	"time"

	"pillarbox/objstore"
)

// A provider can refuse one body for good and take all others: it is more than a proxy
// before him lets through, or looks like something forbidden. So that not everything
// waits for it, it stays here, what names it goes out without it, and it is tried
// again from time to time.

// Refused is a body that the provider does not take.
type Refused struct {
	Chunk objstore.ChunkID
	Err   error
	next  time.Time // when it is tried again
}

const refusedFor = 10 * time.Minute

// Refused lists the bodies that the provider does not take, though he takes others.
func (k *Keeper) Refused() []Refused {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.SortedFunc(maps.Values(k.refused), func(a, b Refused) int { return strings.Compare(a.Chunk.String(), b.Chunk.String()) })
}

// due lists those that are to be tried again.
func (k *Keeper) due() (ids []objstore.ChunkID) {
	for _, r := range k.Refused() {
		if !time.Now().Before(r.next) {
			ids = append(ids, r.Chunk)
		}
	}
	return ids
}

func (k *Keeper) refuse(id objstore.ChunkID, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, again := k.refused[id]; !again {
		k.opt.Log.Error("the provider rejected one body but accepts others; shipping its metadata without it", "chunk", id.String(), "err", err)
	}
	k.refused[id] = Refused{id, err, time.Now().Add(k.opt.RefusedFor)}
}

// waits says that a body was refused, and is not to be tried yet.
func (k *Keeper) waits(id objstore.ChunkID) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Now().Before(k.refused[id].next)
}

func (k *Keeper) forget(ids ...objstore.ChunkID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range ids {
		delete(k.refused, id)
	}
}
