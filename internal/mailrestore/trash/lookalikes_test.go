package trash

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// failingSource has the same text in each file that has no error.
type failingSource struct {
	merge.Source
	errs map[objstore.Ino]error
}

func (s failingSource) Read(_ context.Context, ino objstore.Ino, _, _ uint64) ([]byte, error) {
	return []byte("text"), s.errs[ino]
}

func TestUnreadableLookalikeFailsOneFile(t *testing.T) {
	const good, unreadable = 10, 11
	dir := t.TempDir()
	m, err := open(dir, dir, failingSource{errs: map[objstore.Ino]error{3: objstore.Invalid, 4: objstore.Unavailable, unreadable: objstore.Corrupt}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	source := m.Contents
	l := newLookalikes(mailmerge.NewComparer(source, source))
	for ino, c := range map[objstore.Ino]struct {
		live          objstore.Ino
		doubt, outage error
	}{1: {live: good}, 2: {live: unreadable, doubt: objstore.Corrupt}, 3: {live: good, doubt: objstore.Invalid}, 4: {live: good, outage: objstore.Unavailable}} {
		f := &merge.File{}
		f.Ino, f.Name, f.Attr = ino, "deleted", objstore.Attr{Ino: ino, Size: 4, Mtime: int64(ino)}
		l.lookFor(f)
		live := &mailmerge.Live{Path: "/cur/live", Attr: objstore.Attr{Ino: c.live, Size: 4, Mtime: f.Attr.Mtime}}
		original, err := l.originalOf(t.Context(), live)
		if !errors.Is(err, c.outage) || !errors.Is(f.CompareErr, c.doubt) || (original == f) != (c.doubt == nil && c.outage == nil) {
			t.Errorf("inode %d: found %v, with the errors %v and %v; want %+v", ino, original != nil, f.CompareErr, err, c)
		}
	}
}

func TestMessageFromBeforeAnExpungeIsNoCopy(t *testing.T) {
	expunged := time.Unix(1790000000, 0)
	f := &merge.File{}
	f.Name, f.Deleted = "1.mx,S=4", expunged.UnixNano()
	for since, want := range map[time.Duration]bool{-time.Hour: false, time.Hour: true} {
		if got := mayHaveReturnedAs(f, "2.mx,S=4", expunged.Add(since).UnixNano()); got != want {
			t.Errorf("a file that changed %v after the expunge may be its copy: %v", since, got)
		}
	}
}

// distantSource takes a second for each read, on the clock of synctest.
type distantSource struct{ mailmerge.Source }

func (distantSource) Read(context.Context, objstore.Ino, uint64, uint64) ([]byte, error) {
	time.Sleep(time.Second)
	return []byte("text"), nil
}

func (distantSource) Prefetch(context.Context, []objstore.Ino) error { return nil }

func TestLookalikesAreReadTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages, waves = 200, 7 // of 32 files
		l := newLookalikes(mailmerge.NewComparer(distantSource{}, nil))
		for ino := range objstore.Ino(messages) {
			f := &merge.File{}
			f.Ino, f.Attr = ino, objstore.Attr{Ino: ino, Size: 4, Mtime: int64(ino / 2)}
			l.lookFor(f)
		}
		began, joined := time.Now(), 0
		err := l.joinExpunged(t.Context(), func(_, _ *merge.File) { joined++ })
		if reads := int(time.Since(began) / time.Second); err != nil || joined != messages/2 || reads != waves {
			t.Errorf("joined %d pairs after %d reads in a row, with the error %v; want %d after %d", joined, reads, err, messages/2, waves)
		}
	})
}
