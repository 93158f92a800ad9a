package mailmerge

import (
	"context"
	"fmt"
	"path"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// roundTrip is on the clock of synctest, so the elapsed time counts the round trips in a row exactly.
const roundTrip = 80 * time.Millisecond

func trips(n time.Duration) error {
	time.Sleep(n * roundTrip)
	return nil
}

// distant is a folder with a UID list. It waits where a cluster's mount waits for an OSD.
type distant struct {
	Target
	dir distantDir
}

func (distant) Root() string { return "/" }

func (distant) Stat(_ context.Context, file string) (*objstore.Attr, error) {
	if path.Base(file) == maildir.UIDListFile {
		return &objstore.Attr{Mode: objstore.ModeRegular}, nil
	}
	return nil, nil
}

func (distant) Read(context.Context, string, int64) (string, error)            { return "3 V1 N1\n", nil }
func (d distant) Change(_ context.Context, _ string, fn func(Dir) error) error { return fn(d.dir) }
func (distant) WithLock(_ context.Context, _ string, fn func() error) error    { return fn() }

type distantSource struct{ Source }

func (distantSource) Read(_ context.Context, _ objstore.Ino, _, length uint64) ([]byte, error) {
	return make([]byte, length), trips(3) // the attributes, the extents and the body
}

// distantDir is on a mount without the delegation. That sends one change at a time until none is waiting.
type distantDir struct {
	Dir
	delegated *atomic.Bool
	waiting   *atomic.Int64
}

func (d distantDir) Stage(context.Context, string, objstore.Attr) (NewFile, error) {
	if !d.delegated.Load() {
		_ = trips(time.Duration(d.waiting.Add(1))) // it cannot fail
		d.delegated.Store(d.waiting.Add(-1) == 0)
	}
	return distantFile{}, nil
}
func (distantDir) Remove(context.Context, string) error         { return nil }
func (distantDir) Rename(context.Context, string, string) error { return trips(1) }
func (distantDir) Sync(context.Context) error                   { return trips(1) }

type distantFile struct{ NewFile }

func (distantFile) Write(context.Context, []byte, uint64) error { return nil }
func (distantFile) Finish(context.Context) error                { return trips(1) }
func (distantFile) Link(context.Context) error                  { return trips(1) }
func (distantFile) LinkUnsynced(context.Context) error          { return nil }
func (distantFile) Close()                                      {}

func TestUsedFolderTakesFewRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		messages := make([]*Message, 200)
		for i := range messages {
			messages[i] = &Message{Part: "cur", File: File{From: distantSource{}, Name: fmt.Sprint(i), Attr: objstore.Attr{Mode: objstore.ModeRegular, Size: 5000}}}
		}
		folder, began := NewFolder(distant{dir: distantDir{delegated: new(atomic.Bool), waiting: new(atomic.Int64)}}, "/alice", false), time.Now()
		for _, batch := range Batches(messages, func(m *Message) uint64 { return m.Attr.Size }) {
			folder.Add(t.Context(), batch)
		}
		for _, m := range messages {
			if m.Err != nil {
				t.Fatal(m.Err)
			}
		}
		const want = 3 + 2 + 7 + 4 + 1 // read, get the delegation with one copy, copy 32 at a time, replace the UID list, sync
		if got := int(time.Since(began) / roundTrip); got != want {
			t.Errorf("200 messages take %d round trips in a row, want %d", got, want)
		}
	})
}
