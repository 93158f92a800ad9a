package restore

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/mon"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

func TestFindingsOfDamagedMetadata(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	m, err := mon.Open(t.Context(), mon.Options{Dir: t.TempDir(), FSID: mon.NewFSID(), VolumeDepth: 2, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	cm, mapErr := m.Map(t.Context())
	if err := m.Close(); err != nil || mapErr != nil {
		t.Fatal(err, mapErr)
	}
	var state volume.MapView
	apply := func(c objstore.Change) objstore.Result {
		d, res, err := volume.Apply(&state, c, 1)
		if err != nil {
			t.Fatal(err)
		}
		state.Apply(d)
		return res
	}
	apply(objstore.InitVolume{Vol: objstore.RootVolume, Mode: 0o755})
	file := apply(objstore.Create{Parent: objstore.VolumeRoot(objstore.RootVolume), Name: "message", Mode: objstore.ModeRegular | 0o600}).Attr.Ino
	apply(objstore.Write{Ino: file, Size: 1000, Extents: []objstore.Extent{{Len: 1000, Kind: objstore.Resident, Data: make([]byte, 1000)}}})
	for name, c := range map[string]struct {
		drop    func(key []byte) bool
		lost    []string
		problem string
	}{
		"intact":     {drop: func([]byte) bool { return false }},
		"small body": {drop: func(key []byte) bool { _, body := volume.ParseBodyKey(key); return body }, lost: []string{"/message"}},
		"inode":      {drop: func(key []byte) bool { ino, _ := volume.KeyInode(key); return ino == file }, problem: volume.ProblemDangling},
	} {
		s := &source{about: &shipping.About{Map: cm}, read: func(_ context.Context, _ int, fn func(int, volume.Delta) error) (time.Time, error) {
			var d volume.Delta
			_ = state.Scan(nil, nil, func(key, value []byte) bool { // never fails
				if !c.drop(key) {
					d = append(d, volume.Write{Key: key, Value: value})
				}
				return true
			})
			return time.Time{}, fn(0, d)
		}}
		r := &driver{opt: Options{Log: log}}
		if err := r.dryRun(t.Context(), s, nil, nil); err != nil {
			t.Fatal(err)
		}
		f := r.result.Findings
		if f.Incomplete() == (name == "intact") || !slices.Equal(f.LostPaths, c.lost) || !strings.Contains(strings.Join(f.MetadataErrors, "\n"), c.problem) {
			t.Errorf("%s: %+v", name, f)
		}
	}
}
