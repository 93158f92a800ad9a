package osd

import (
	"errors"
	"log/slog"
	"testing"

	"pillarbox/objstore"
)

// TestSurvey adds one trace of a higher session after the other.
func TestSurvey(t *testing.T) {
	opt := testOptions(t.TempDir())
	if _, err := TakeSurvey(t.Context(), opt.Dir, slog.Default()); !errors.Is(err, objstore.NotFound) {
		t.Errorf("an empty directory: %v", err)
	}
	opt.Map.Format = objstore.OutsideFormat
	opt.Map.Pools = append(opt.Map.Pools, objstore.Pool{
		ID: 2, Name: "cloud", Kind: objstore.DataPool, Size: 1, MinSize: 1, PGs: 1, ChunkSize: objstore.ChunkSize, Outside: &objstore.Outside{Type: "s3"},
	})
	check := func(what string, want uint64, change func(*OSD)) {
		t.Helper()
		opt.Map.Epoch++
		o, err := Open(t.Context(), opt)
		if err != nil {
			t.Fatal(err)
		}
		change(o)
		if err := o.Close(); err != nil {
			t.Fatal(err)
		}
		if s, err := TakeSurvey(t.Context(), opt.Dir, slog.Default()); err != nil || s.Session != want || s.Map.Epoch != opt.Map.Epoch {
			t.Fatalf("%s: %+v, %v; want session %d", what, s, err, want)
		}
	}
	var ino objstore.Ino
	check("an unencrypted small body", 0, func(o *OSD) { ino = deliver(t, o, initVolume(t, o, 7), "m", make([]byte, 5000)) })
	check("a body in an external pool", 50, func(o *OSD) {
		id := objstore.ChunkID{Ino: ino, Version: objstore.PooledVersion(2, 50, 1) | objstore.SealedVersion}
		apply(t, o, objstore.Write{Ino: ino, Size: 1 << 20, Extents: []objstore.Extent{{Len: 1 << 20, Kind: objstore.Pooled, Chunk: id}}}, objstore.Committed)
	})
	check("the result of a request", 60, func(o *OSD) {
		create := objstore.Create{Parent: objstore.VolumeRoot(7), Name: "empty", Mode: objstore.ModeRegular | 0o600}
		if _, err := o.Apply(t.Context(), opt.Map.Group(7), objstore.Request{Session: 60, Seq: 1}, create, objstore.Committed); err != nil {
			t.Fatal(err)
		}
	})
}
