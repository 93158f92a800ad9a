package cachefs

import (
	"errors"
	"math/rand"
	"testing"

	"pillarbox/objstore"
)

func TestOnlyIndexesGrowWithoutADataPool(t *testing.T) {
	b, r := newFS(t, Options{}), rand.New(rand.NewSource(1))
	_, index := b.create("dovecot.index.log")
	defer index.Release()
	model := random(r, 300_000)
	b.write(index, model, 0)
	b.sync(index)
	b.store.FailWith(func(op string, _ any) error {
		if op == "PutChunk" {
			return objstore.NoSpace
		}
		return nil
	})
	for i := range 300 {
		data, off := random(r, 1+r.Intn([]int{100, 5000, 150_000}[i%3])), len(model)
		if i%4 == 0 {
			off = r.Intn(len(model))
		}
		b.write(index, data, uint64(off))
		b.sync(index)
		model = append(model, data[copy(model[off:], data):]...)
	}
	b.want(index, model)

	_, mail := b.create("m.1")
	defer mail.Release()
	b.write(mail, model[:100_000], 0)
	if err := mail.Fsync(b.ctx); !errors.Is(err, objstore.NoSpace) {
		t.Errorf("sync of mail: %v, want NoSpace", err)
	}
	b.store.FailWith(nil)
}
