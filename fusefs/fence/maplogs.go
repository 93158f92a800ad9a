package fence

import (
	"context"
	"slices"
	"sync"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// A single node leaves locks to the kernel, so it recognizes a copy by its writes. A delivery adds its
// message to the map's log and then to the folder's. A copy adds it to the folder's first, and ends with
// a write to the map's. The mark stays between those two writes. It becomes an unfinished record
// at the next open that finds the log unused, because no process can have its lock then.

// MapLogs has the logs of mdbox maps that are open for writing on a single node.
type MapLogs struct {
	guard *Guard

	mu      sync.Mutex // held across the store's calls, which are local
	byUser  map[user]*mapUser
	threads map[*File]uint32
	opens   map[objstore.Ino]int
}

// mapUser is a thread that has a map open.
type mapUser struct {
	logs       []*File // there are two during a rotation
	marked     []*File // by this thread
	delivering bool    // its last write to the map has added a message
}

// NewMapLogs returns an empty table.
func NewMapLogs(g *Guard) *MapLogs {
	return &MapLogs{guard: g, byUser: map[user]*mapUser{}, threads: map[*File]uint32{}, opens: map[objstore.Ino]int{}}
}

// Open adds a log that a thread is opening. After an error the open must fail.
func (t *MapLogs) Open(ctx context.Context, thread uint32, log *File) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.opens[log.Ino()] == 0 {
		if _, err := t.guard.redeemCopyMark(ctx, log); err != nil {
			return err
		}
	}
	t.add(thread, log)
	return nil
}

// Inherit adds a log that the previous worker has opened.
func (t *MapLogs) Inherit(thread uint32, log *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(thread, log)
}

func (t *MapLogs) add(thread uint32, log *File) {
	key := user{thread, log.Ino().Volume()}
	if t.byUser[key] == nil {
		t.byUser[key] = &mapUser{}
	}
	t.byUser[key].logs, t.threads[log] = append(t.byUser[key].logs, log), thread
	t.opens[log.Ino()]++
}

// Release precedes the release of a log. It clears the thread's mark, because
// Dovecot also adds entries to indexes that have no map, such as that of a virtual folder.
func (t *MapLogs) Release(ctx context.Context, f *File) {
	t.mu.Lock()
	defer t.mu.Unlock()
	thread, found := t.threads[f]
	if !found {
		return
	}
	key := user{thread, f.Ino().Volume()}
	u, isIt := t.byUser[key], func(log *File) bool { return log == f }
	if slices.Contains(u.marked, f) {
		t.unmark(ctx, thread, f)
	}
	if u.logs, u.marked = slices.DeleteFunc(u.logs, isIt), slices.DeleteFunc(u.marked, isIt); len(u.logs) == 0 {
		delete(t.byUser, key)
	}
	delete(t.threads, f)
	if t.opens[f.Ino()]--; t.opens[f.Ino()] == 0 {
		delete(t.opens, f.Ino())
	}
}

// unmark cannot fail its caller, whose work is done. A mark that stays only causes a needless rebuild.
func (t *MapLogs) unmark(ctx context.Context, thread uint32, log *File) {
	if err := t.guard.MapUnlocking(ctx, thread, log); err != nil {
		t.guard.log.Warn("cannot record that a copy in an mdbox is complete, so Dovecot will rebuild its indexes", "volume", log.Ino().Volume(), "err", err)
	}
}

// Writing precedes a thread's write to a control file.
func (t *MapLogs) Writing(ctx context.Context, thread uint32, f *File, data []byte) error {
	if !maildir.AddsMessage(data) || f.IsListLog() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.byUser[user{thread, f.Ino().Volume()}]
	if u == nil {
		return nil
	}
	if isCopy := !u.delivering && !slices.Contains(u.logs, f); !isCopy {
		return nil
	}
	for _, log := range u.logs {
		a, err := t.guard.fs.GetAttr(ctx, log.Ino())
		if err != nil {
			return err
		} else if a.Mode&copyMark != 0 { // if another thread has left it, it must stay
			continue
		}
		if _, err := t.guard.setCopyMark(ctx, log, true); err != nil {
			return err
		}
		u.marked = append(u.marked, log)
	}
	return nil
}

// Wrote follows that write, if it has succeeded.
func (t *MapLogs) Wrote(ctx context.Context, thread uint32, f *File, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.byUser[user{thread, f.Ino().Volume()}]
	if u == nil || !slices.Contains(u.logs, f) {
		return
	}
	for _, log := range u.marked {
		t.unmark(ctx, thread, log)
	}
	u.marked, u.delivering = nil, maildir.AddsMessage(data)
}
