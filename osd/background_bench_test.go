package osd

import (
	"fmt"
	"log/slog"
	"testing"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/engine"
)

// fillStore creates a closed store with volumes and with the keys of pooled chunks.
func fillStore(b *testing.B, volumes, chunks int) Options {
	opt := testOptions(b.TempDir())
	opt.Log = slog.New(slog.DiscardHandler)
	o, err := Open(b.Context(), opt)
	if err != nil {
		b.Fatal(err)
	}
	for vol := range objstore.VolumeID(volumes) {
		apply(b, o, objstore.InitVolume{Vol: vol, Parent: objstore.VolumeRoot(0), Mode: objstore.ModeDir | 0o755}, objstore.Ordered)
	}
	awaitRecount(b, o)
	locs := map[objstore.ChunkID]*chunkstore.Loc{}
	for n := range uint64(chunks) {
		id := objstore.ChunkID{Ino: objstore.MakeIno(1, 2+n), Version: objstore.PooledVersion(1, 1, n)}
		locs[id] = &chunkstore.Loc{Len: 1 << 17}
	}
	if err := probe(o).Tamper(engine.Span{}, nil, locs); err != nil {
		b.Fatal(err)
	}
	if err := o.Close(); err != nil {
		b.Fatal(err)
	}
	return opt
}

// BenchmarkStart measures the time until the OSD serves and knows its usage.
func BenchmarkStart(b *testing.B) {
	for _, chunks := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("chunks=", chunks), func(b *testing.B) {
			opt := fillStore(b, chunks/10, chunks)
			for b.Loop() {
				o, err := Open(b.Context(), opt)
				if err != nil {
					b.Fatal(err)
				}
				for d := (objstore.Disk{}); d.Files == 0; {
					if d, err = o.Space(b.Context()); err != nil {
						b.Fatal(err)
					}
				}
				b.StopTimer()
				if err := o.Close(); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
			}
		})
	}
}

// BenchmarkOrphanScan measures the search for the unlinked inodes of one of four groups.
func BenchmarkOrphanScan(b *testing.B) {
	for _, volumes := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint("volumes=", volumes), func(b *testing.B) {
			o, err := Open(b.Context(), fillStore(b, volumes, 0))
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				if _, err := (recoveryStore{o}).Unlinked(1); err != nil {
					b.Fatal(err)
				}
			}
			if err := o.Close(); err != nil {
				b.Fatal(err)
			}
		})
	}
}
