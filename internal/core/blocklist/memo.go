package blocklist

import (
	"context"
	"sync"

	"pillarbox/objstore/compress"
)

// Memo keeps the list of some bytes that are stored as several chunks. Any goroutine may call it.
type Memo struct {
	once sync.Once
	list []byte
}

// Encode returns the result of its first call, which nobody may change.
func (m *Memo) Encode(codec compress.Codec, data []byte) []byte {
	m.once.Do(func() { m.list = Encode(nil, codec, data) })
	return m.list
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
