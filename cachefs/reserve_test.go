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

func TestFullStoreRefusesIndexWritesAtOnce(t *testing.T) {
	ctx, root := t.Context(), objstore.VolumeRoot(objstore.RootVolume)
	for name, change := range map[string]func(*file) error{
		"create": func(f *file) error {
			_, _, err := f.fs.Create(ctx, objstore.Create{Parent: root, Name: "m.1", Mode: objstore.ModeRegular})
			return err
		},
		"mkdir": func(f *file) error {
			_, err := f.fs.Make(ctx, objstore.Create{Parent: root, Name: "cur", Mode: objstore.ModeDir})
			return err
		},
		"link": func(f *file) error {
			_, err := f.fs.Link(ctx, objstore.Link{Parent: root, Name: "dovecot.index.log.2", Ino: f.ino})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) { testIndexWritesAfter(t, change) })
	}
}

func testIndexWritesAfter(t *testing.T, refused func(index *file) error) {
	b := newFS(t, Options{})
	_, index := b.create("dovecot.index.log")
	defer index.Release()
	b.write(index, []byte("header"), 0)
	b.sync(index)
	b.store.FailWith(func(op string, _ any) error {
		if op == "Apply" {
			return objstore.NoSpace
		}
		return nil
	})
	if err := refused(index.f); !errors.Is(err, objstore.NoSpace) {
		t.Fatalf("first change: %v, want NoSpace", err)
	}
	for _, o := range []WriteOptions{{}, {Append: true}} {
		if _, err := index.Write(b.ctx, []byte("refused"), 2, o); !errors.Is(err, objstore.NoSpace) {
			t.Errorf("write with %+v: %v, want NoSpace", o, err)
		}
		b.want(index, []byte("header"))
	}
	b.store.FailWith(nil)
	if _, err := index.Write(b.ctx, []byte(" record"), 0, WriteOptions{Append: true}); err != nil {
		t.Fatal(err)
	}
	b.sync(index)
	b.want(index, []byte("header record"))
}
