package blocklist

import (
	"bytes"
	"fmt"
	"sync"
	"time"

	"pillarbox/objstore"
)

const (
	keptBytes = 64 << 20
	keptIdle  = 2 * time.Second
)

// Kept has the named lists that an OSD has just received. The zero value is ready, and any goroutine may call it.
type Kept struct {
	mu    sync.Mutex // a leaf
	lists map[Name]keptList
	bytes int
}

type keptList struct {
	chunk  Chunk
	expiry *time.Timer
}

// Decode is the function Decode for a named list. It returns the kept one for an empty list, or else objstore.NotFound.
func (k *Kept) Decode(name Name, list []byte) (Chunk, error) {
	if len(list) == 0 {
		return k.find(name)
	}
	c, err := Decode(list)
	if err == nil {
		k.add(name, c)
	}
	return c, err
}

func (k *Kept) find(name Name) (Chunk, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	l, ok := k.lists[name]
	if !ok {
		return Chunk{}, fmt.Errorf("the block list is not kept: %w", objstore.NotFound)
	}
	if l.expiry.Stop() {
		l.expiry.Reset(keptIdle)
	}
	return l.chunk, nil
}

// add keeps a copy, if there is room.
func (k *Kept) add(name Name, c Chunk) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if _, has := k.lists[name]; has || k.bytes+len(c.blocks) > keptBytes {
		return
	}
	if k.lists == nil {
		k.lists = map[Name]keptList{}
	}
	c.blocks = bytes.Clone(c.blocks)
	k.bytes += len(c.blocks)
	k.lists[name] = keptList{c, time.AfterFunc(keptIdle, func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.lists, name)
		k.bytes -= len(c.blocks)
	})}
}
