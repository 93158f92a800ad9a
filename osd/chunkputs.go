package osd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"pillarbox/internal/core/blocklist"
	"pillarbox/objstore"
	"pillarbox/objstore/ec"
)

// chunkPuts keeps pooled chunks immutable. Repairs bypass it.
type chunkPuts struct {
	// locks order concurrent puts of one ID. They come before chunkTable.moving.
	locks [256]sync.Mutex

	recovered atomic.Int64 // bytes that storeRecovered has not synced
	lists     blocklist.Kept
}

// recoverySyncBytes limits the recovered data that a sync for mail may have to write.
const recoverySyncBytes = 8 << 20

// storeRecovered is store for recovery. A new chunk needs no sync of its own: other OSDs rely on
// it only after HasChunks or HeldShards, which sync. A shard that overwrites another is
// synced at once, because the sender may overwrite its other copy next.
func (p *chunkPuts) storeRecovered(ctx context.Context, o *OSD, id objstore.ChunkID, c blocklist.Chunk, tag uint8) error {
	_, err := o.eng.LocatePooled(id)
	isNew := errors.Is(err, objstore.NotFound)
	if err := p.store(ctx, o, id, c, tag); err != nil {
		return err
	}
	if isNew && p.recovered.Add(int64(c.Len())) < recoverySyncBytes {
		return nil
	}
	p.recovered.Store(0)
	return o.eng.SyncChunks()
}

// store stores a chunk or shard, unless the OSD has an intact one with the same ID
// and other contents. A tag other than 0 marks a shard.
func (p *chunkPuts) store(ctx context.Context, o *OSD, id objstore.ChunkID, c blocklist.Chunk, tag uint8) error {
	lock := &p.locks[(id.Version+id.Session())%uint64(len(p.locks))]
	lock.Lock()
	defer lock.Unlock()
	stored, err := o.FetchChunk(ctx, id)
	switch {
	case errors.Is(err, objstore.NotFound), errors.Is(err, objstore.Corrupt):
	case err != nil:
		return fmt.Errorf("compare chunk %v with the stored copy: %w", id, err)
	case tag == 0 && !bytes.Equal(stored, c.Contents()), tag != 0 && shardsConflict(stored, c.Contents()):
		o.log.Error("refused to overwrite a chunk with other contents", "chunk", id.String())
		return fmt.Errorf("chunk %v: %w", id, objstore.ErrChunkConflict)
	}
	return o.eng.StoreBlocks(id, c, tag)
}

// shardsConflict reports whether two shards cannot belong to the same chunk. Shards
// with different indexes have only the chunk's length in common.
func shardsConflict(stored, offered []byte) bool {
	have, err := ec.Verify(stored)
	if err != nil {
		return false // the offered shard repairs it
	}
	want, err := ec.ParseHeader(offered)
	if err != nil || have.Index == want.Index {
		return !bytes.Equal(stored, offered)
	}
	return have.Length != want.Length || have.Plain != want.Plain
}
