package chunkstore

import (
	"errors"
	"log/slog"
	"os"
	"testing"

	"pillarbox/objstore"
)

// FuzzWipeJournal requires that only a valid journal changes a segment.
func FuzzWipeJournal(f *testing.F) {
	f.Add([]byte{})
	f.Add(append([]byte{1, 0, 0, 0, 1, 0, 0, 0}, make([]byte, align+4)...))
	f.Fuzz(func(t *testing.T, journal []byte) {
		s, err := Open(Options{Dir: t.TempDir() + "/chunks", Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		s.SetMode(Dense)
		id := objstore.ChunkID{Ino: 1}
		loc, err := s.Append(Resident, id, []byte("live"))
		err = errors.Join(err, os.WriteFile(s.journalPath(), journal, 0o600), s.FinishWipe(func(Zone) int64 { return ZoneSize }), s.Verify(loc, id), s.Close())
		if err != nil {
			t.Error(err)
		}
	})
}
