package mailexport

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/wait"
)

const (
	// settleTime lets a move finish. A mail server first copies the message, and then removes the original.
	settleTime = 500 * time.Millisecond
	// After patience, a listing accepts changes in one folder. After maxRounds and maxListingTime, it fails.
	patience       = 3 * time.Second
	maxListingTime = 30 * time.Second
	maxRounds      = 10
)

// ErrMoved means that the zip could lack mail that the user still has.
var ErrMoved = errors.New("the user has moved mail during the export; repeat the command")

// mailbox is the selected mail of one user, which may change at any time.
type mailbox interface {
	// folders returns the folders without their messages.
	folders(ctx context.Context) ([]*folder, error)
	// messages lists a folder in the order of delivery. It may reuse parts of an earlier listing.
	messages(ctx context.Context, f *folder, earlier []entry) ([]entry, error)
	// read passes messages of one folder to a sink, and returns those that are no longer in their place.
	read(ctx context.Context, entries []entry, to sink) (gone []entry, _ error)
}

// sink takes the messages of a folder.
type sink interface {
	write(m *message) error // must not keep the text
	fail(path string, cause error)
}

type folder struct {
	id       string   // its directory, or Dovecot's name
	levels   []string // of its name, in UTF-8
	stamp    string   // changes when the folder gains or loses a message
	idle     bool     // it is known not to have changed for settleTime
	messages []entry
}

func (f *folder) name() string { return strings.Join(f.levels, "/") }

// entry is a message in a folder.
type entry struct {
	slot
	file string // in a Maildir: its path, which changes with its flags
}

// slot is the part of an entry that only a move changes.
type slot struct {
	folder string // see folder.id
	name   string // a unique name in a Maildir
	uid    uint32 // or the UID, if Dovecot reads the message
	identity
}

// identity is common to the copies that a mail server makes of a message.
type identity struct {
	key string // an inode number or a GUID
	appearance
}

// appearance is common to all copies that keep the date.
type appearance struct{ arrival, size int64 }

// listing has the contents of a mailbox at one moment, by the IDs of the folders.
type listing map[string]*folder

// list returns the mailbox as it was at one moment. Earlier may be nil.
//
// A listing of one folder after another misses or doubles a message that moves meanwhile. So each round reads the
// stamps of all folders, and lists those that have changed. If a round finds no change, every folder was as listed when the round began.
// Mail that keeps arriving may prevent such a round. But a move changes two folders, so it is then enough that only one changes.
func list(ctx context.Context, box mailbox, earlier listing) (listing, error) {
	began, known := time.Now(), earlier
	var before listing
	var changedBefore []string
	settled := false
	for round := 0; round < maxRounds || time.Since(began) < maxListingTime; round++ {
		folders, err := box.folders(ctx)
		if err != nil {
			return nil, err
		}
		changed, patient := known.changed(folders), time.Since(began) < patience
		switch {
		case len(changed) == 0 && patient && !settled && known.mayHaveHalfMove(folders):
			if err := wait.Sleep(ctx, settleTime); err != nil {
				return nil, err
			}
			settled = true
			continue
		case len(changed) == 0:
			return known, nil
		case !patient && len(changed) == 1 && slices.Equal(changed, changedBefore):
			return known.withMissed(before, changed[0]), nil
		}
		before, changedBefore, settled = known, changed, false
		if known, err = known.updated(ctx, box, folders); err != nil {
			return nil, err
		}
	}
	return nil, ErrMoved
}

// changed returns the IDs of the folders that are new, gone or different.
func (l listing) changed(current []*folder) (ids []string) {
	gone := maps.Clone(l)
	for _, f := range current {
		if known := l[f.id]; known == nil || known.stamp != f.stamp {
			ids = append(ids, f.id)
		}
		delete(gone, f.id)
	}
	return slices.AppendSeq(ids, maps.Keys(gone))
}

// updated returns a listing of the current folders, for which it lists only those that have changed.
func (l listing) updated(ctx context.Context, box mailbox, current []*folder) (_ listing, err error) {
	next := listing{}
	for _, f := range current {
		known := l[f.id]
		if known != nil {
			f.messages = known.messages
		}
		if known == nil || known.stamp != f.stamp {
			if f.messages, err = box.messages(ctx, f, f.messages); err != nil {
				return nil, err
			}
		}
		next[f.id] = f
	}
	return next, nil
}

// withMissed adds the messages that one folder had in the listing before. The listing of a directory can miss a file that gets other flags meanwhile.
func (l listing) withMissed(before listing, id string) listing {
	f, slots := l[id], l.slots()
	if f == nil || before[id] == nil {
		return l
	}
	for _, e := range before[id].messages {
		if _, listed := slots[e.slot]; !listed {
			f.messages = append(f.messages, e)
		}
	}
	return l
}

// mayHaveHalfMove reports whether a message is in two folders, while the user is active.
func (l listing) mayHaveHalfMove(current []*folder) bool {
	if !slices.ContainsFunc(current, func(f *folder) bool { return !f.idle }) {
		return false
	}
	folderOf := map[identity]string{}
	for s := range l.slots() {
		if other, seen := folderOf[s.identity]; seen && other != s.folder {
			return true
		}
		folderOf[s.identity] = s.folder
	}
	return false
}

func (l listing) slots() map[slot]entry {
	slots := map[slot]entry{}
	for _, f := range l {
		for _, e := range f.messages {
			slots[e.slot] = e
		}
	}
	return slots
}

// tracker finds the messages of the listing that is being exported, after the user has moved them.
type tracker struct {
	box    mailbox
	first  map[slot]entry
	latest listing

	// These describe latest.
	current   map[slot]entry
	moved     map[identity][]entry // the copies of exported messages in new slots
	strangers map[appearance]bool  // of the other messages in new slots
}

func newTracker(box mailbox, exported listing) *tracker {
	slots := exported.slots()
	return &tracker{box: box, first: slots, latest: exported, current: slots}
}

// refresh lists the folders that have changed.
func (t *tracker) refresh(ctx context.Context) (err error) {
	if t.latest, err = list(ctx, t.box, t.latest); err != nil {
		return err
	}
	exported := map[identity]bool{}
	for s := range t.first {
		exported[s.identity] = true
	}
	t.current, t.moved, t.strangers = t.latest.slots(), map[identity][]entry{}, map[appearance]bool{}
	for s, e := range t.current {
		switch _, old := t.first[s]; {
		case old:
		case exported[s.identity]:
			t.moved[s.identity] = append(t.moved[s.identity], e)
		default:
			t.strangers[s.appearance] = true
		}
	}
	return nil
}

// locate returns the latest known places of some messages, by folder, and leaves out the deleted ones.
// It fails if a message may have been moved by a program that does not keep its identity.
func (t *tracker) locate(entries []entry) (map[string][]entry, error) {
	places, taken := map[string][]entry{}, map[slot]bool{}
	for _, e := range entries {
		candidates := t.moved[e.identity]
		if same, stays := t.current[e.slot]; stays {
			candidates = append([]entry{same}, candidates...)
		}
		i := slices.IndexFunc(candidates, func(c entry) bool { return !taken[c.slot] })
		if i < 0 && t.strangers[e.appearance] {
			return nil, ErrMoved
		} else if i >= 0 {
			now := candidates[i]
			places[now.folder], taken[now.slot] = append(places[now.folder], now), true
		}
	}
	return places, nil
}

// readAll passes the messages of one exported folder to a sink, from wherever they are now.
// One new listing serves all that have left their place meanwhile.
func (t *tracker) readAll(ctx context.Context, entries []entry, to sink) error {
	for attempt := 1; ; attempt++ {
		places, err := t.locate(entries)
		if err != nil {
			return err
		}
		entries = nil
		for _, id := range slices.Sorted(maps.Keys(places)) {
			gone, err := t.box.read(ctx, places[id], to)
			if err != nil {
				return err
			}
			entries = append(entries, gone...)
		}
		if len(entries) == 0 {
			return nil
		} else if attempt == maxAttempts {
			return ErrMoved
		}
		if err := t.refresh(ctx); err != nil {
			return err
		}
	}
}
