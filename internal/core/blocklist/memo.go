package blocklist

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/compress"
)

// Memo keeps the list of some bytes that are stored as several chunks. Any goroutine may call it.
type Memo struct {
	once sync.Once
	list []byte
	name Name
	sent sync.Map // the IDs of the OSDs that have received the list
}

// Name identifies a list that an OSD keeps for a moment, so that the client need not send it again for
// the next chunk. It is random, so another client cannot store a chunk from that list.
type Name [16]byte

// Encode returns the result of its first call, which nobody may change.
func (m *Memo) Encode(codec compress.Codec, data []byte) []byte {
	m.once.Do(func() {
		m.list = Encode(nil, codec, data)
		_, _ = rand.Read(m.name[:]) // never fails
	})
	return m.list
}

// Send follows Encode, and stores the list on an OSD. Put receives a context for NameOf. Its list is empty if the OSD may have it.
func (m *Memo) Send(ctx context.Context, osd int, put func(ctx context.Context, list []byte) error) error {
	ctx = WithName(ctx, m.name)
	if _, sent := m.sent.Load(osd); sent {
		err := put(ctx, nil)
		if !errors.Is(err, objstore.NotFound) && !errors.Is(err, objstore.Corrupt) { // release 0.7 finds an empty list corrupt
			return err
		}
	}
	err := put(ctx, m.list)
	if err == nil {
		m.sent.Store(osd, true)
	}
	return err
}

type nameKey struct{}

// WithName returns the context for a request that stores a named list.
func WithName(ctx context.Context, n Name) context.Context {
	return context.WithValue(ctx, nameKey{}, n)
}

// NameOf returns the Name that was given to WithName.
func NameOf(ctx context.Context) (n Name, named bool) {
	n, named = ctx.Value(nameKey{}).(Name)
	return n, named
}

type memoKey struct{}

// WithMemo returns the context for storing a chunk. All chunks with the same Memo must have the same bytes.
func WithMemo(ctx context.Context, m *Memo) context.Context {
	return context.WithValue(ctx, memoKey{}, m)
}

// MemoOf returns the Memo that was given to WithMemo, or nil.
func MemoOf(ctx context.Context) *Memo {
	m, _ := ctx.Value(memoKey{}).(*Memo)
	return m
}
