package mailmerge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
)

const (
	// A batch is copied and synced together. Each of its files is open meanwhile.
	batchFiles = 1024
	batchBytes = 32 << 20

	// readers is high because a read mostly waits for round trips. The size of its batch bounds the memory.
	readers = 256
	// workers is for other calls. Without a delegation, the changes of an account wait in one queue, and a
	// longer one would delay its deliveries and time out.
	workers = 32

	// maxLockTime is how long deliveries wait for a folder's lock, apart from the update of its UID list.
	maxLockTime = time.Second
)

// Batches divides files into those that are copied and synced together. The first batch is small, so that mail appears early.
func Batches[T any](files []T, size func(T) uint64) (batches [][]T) {
	for most := readers; len(files) > 0; most = min(4*most, batchFiles) {
		n := 0
		for sum := uint64(0); n < min(len(files), most) && sum < batchBytes; n++ {
			sum += size(files[n])
		}
		batches, files = append(batches, files[:n:n]), files[n:]
	}
	return batches
}

// InParallel calls fn for several files at a time.
func InParallel[T any](files []T, fn func(T)) { inParallel(workers, files, fn) }

// ReadBatch is InParallel for calls that only read the files of one of Batches.
func ReadBatch[T any](batch []T, fn func(T)) { inParallel(readers, batch, fn) }

func inParallel[T any](most int, files []T, fn func(T)) {
	var calls errgroup.Group
	calls.SetLimit(most)
	for _, f := range files {
		calls.Go(func() error { fn(f); return nil })
	}
	_ = calls.Wait() // fn records its errors
}

// Message is a file that Folder.Add puts into a folder.
type Message struct {
	File
	Part     string // cur or new
	KeepsUID bool   // it returns together with its folder's UID list; ignored once Dovecot has opened the folder
	Replaces *Live  // a bad copy in the same folder, which is removed once the message is durable
	Err      error  // the outcome; fs.ErrExist itself if the name is taken

	// Move, unless nil, gives a message of another folder its name in this one. Nothing is copied.
	Move func(context.Context) error

	staged NewFile // nil for a symbolic link
}

// Add durably copies one of Batches into the folder, and sets the outcome of each message.
// It locks the folder only to name the finished copies, because deliveries wait for that lock.
func (f *Folder) Add(ctx context.Context, messages []*Message) {
	for _, part := range maildir.MessageParts {
		inPart := slices.DeleteFunc(slices.Clone(messages), func(m *Message) bool { return m.Part != part })
		if len(inPart) == 0 {
			continue
		}
		slices.SortFunc(inPart, func(a, b *Message) int { return cmp.Compare(a.Name, b.Name) }) // the order of their UIDs
		failAll(inPart, f.to.Change(ctx, f.file(part), func(dir Dir) error { return f.addTo(ctx, dir, inPart) }))
	}
	for _, m := range messages {
		if m.Err == nil && m.Replaces != nil {
			m.Err = f.Discard(ctx, m.Replaces)
		}
	}
}

func failAll(messages []*Message, err error) {
	for _, m := range messages {
		m.Err = cmp.Or(m.Err, err)
	}
}

func (f *Folder) addTo(ctx context.Context, dir Dir, messages []*Message) error {
	ReadBatch(messages, func(m *Message) { // first, because each read from the same account would end a batch of writes
		if m.Err = context.Cause(ctx); m.Err == nil && m.Attr.IsRegular() && m.Attr.Size <= objstore.ResidentMax {
			m.Err = m.load(ctx)
		}
	})
	stage := func(m *Message) {
		if m.Err = cmp.Or(m.Err, context.Cause(ctx)); m.Err == nil && m.Attr.IsRegular() {
			m.staged, m.Err = m.Stage(ctx, dir)
			m.text = nil
		}
	}
	// A mount takes up a delegation only while none of the account's changes is in flight, and without one
	// each change takes its own round trip. So the first copy runs alone, and each wave ends before the next.
	stage(messages[0])
	for wave := range slices.Chunk(messages[1:], workers) {
		InParallel(wave, stage)
	}
	ready := slices.DeleteFunc(slices.Clone(messages), func(m *Message) bool { return m.Err != nil })
	if len(ready) == 0 {
		return nil
	}
	defer InParallel(ready, func(m *Message) {
		if m.staged != nil {
			m.staged.Close()
		}
	})
	for rest, most := ready, len(ready); len(rest) > 0; {
		n, err := f.linkSome(ctx, dir, rest[:min(most, len(rest))])
		if err != nil {
			failAll(rest, err)
			break
		}
		rest, most = rest[n:], 2*n
	}
	return errors.Join(f.RequestRecount(ctx), dir.Sync(ctx))
}

func (m *Message) link(ctx context.Context, dir Dir) {
	if m.Move != nil {
		m.Err = m.Move(ctx)
	} else if m.staged == nil {
		m.Err = m.CopyInto(ctx, dir)
	} else {
		m.Err = m.staged.LinkUnsynced(ctx)
	}
	if errors.Is(m.Err, fs.ErrExist) {
		m.Err = fs.ErrExist
	}
}

// linkSome names the first n messages.
//
// Dovecot's UID list keeps expunged messages for a while. If several return under their old UIDs,
// Dovecot shows one and stops looking. They therefore get new UIDs, and the list stays locked until
// the files exist. Deliveries poll for that lock, so linkSome holds it at most half of the time.
func (f *Folder) linkSome(ctx context.Context, dir Dir, messages []*Message) (n int, _ error) {
	index, err := f.to.Stat(ctx, f.file(maildir.IndexLogFile))
	if err != nil {
		return 0, err
	}
	var renumber []string
	for _, m := range messages {
		if !m.KeepsUID || index != nil {
			renumber = append(renumber, m.Name)
		}
	}
	list, err := f.to.Stat(ctx, f.file(maildir.UIDListFile))
	if err != nil {
		return 0, err
	}
	if list == nil || len(renumber) == 0 {
		for _, m := range messages {
			m.link(ctx, dir)
		}
		return len(messages), nil
	}
	if err := wait.Sleep(ctx, max(0, time.Until(f.nextLock))); err != nil {
		return 0, err
	}
	err = f.to.WithLock(ctx, f.file(maildir.UIDListLock), func() error {
		defer func(locked time.Time) { f.nextLock = time.Now().Add(time.Since(locked)) }(time.Now())
		if err := f.assignUIDs(ctx, *list, renumber); err != nil {
			return fmt.Errorf("assign new UIDs: %w", err)
		}
		for began := time.Now(); n == 0 || n < len(messages) && time.Since(began) < maxLockTime; n++ {
			messages[n].link(ctx, dir)
		}
		return nil
	})
	return n, err
}

// Discard removes a bad copy, under whichever flags it has by now. It enters the trash, unless that is off.
func (f *Folder) Discard(ctx context.Context, bad *Live) error {
	for file := bad.Path; ; {
		err := f.to.Change(ctx, path.Dir(file), func(dir Dir) error {
			return errors.Join(dir.Remove(ctx, path.Base(file)), dir.Sync(ctx))
		})
		if errors.Is(err, fs.ErrNotExist) {
			err = f.list(ctx)
			paths := f.messages[nameKey(path.Base(file))]
			if i := slices.IndexFunc(paths, func(p string) bool { return uniqueName(p) == uniqueName(file) }); err == nil && i >= 0 && paths[i] != file {
				file = paths[i]
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("the message is restored, but its bad copy %q remains; repeat the command: %w", file, err)
		}
		return nil
	}
}

func uniqueName(file string) string { return maildir.UniqueName(path.Base(file)) }
