package eventqueue

import (
	"slices"
	"time"

	"pillarbox/objstore"
)

// entry is a queued event. A merged entry stands for all events between its two times.
type entry struct {
	objstore.Event
	first, last time.Time
}

// backlog holds the events of one account in order. The first one may be in delivery, so
// only pop removes it.
type backlog struct {
	entries []entry
	handled int // so many entries in front need no wake-up any more
}

func (b *backlog) push(ev objstore.Event, now time.Time) {
	b.entries = append(b.entries, entry{ev, now, now})
}

func (b *backlog) pop() {
	b.entries[0] = entry{}
	b.entries, b.handled = b.entries[1:], max(0, b.handled-1)
}

// dropDuplicates runs before the first event is delivered. If that is a modification, it
// removes its later copies up to the inode's next change of name.
func (b *backlog) dropDuplicates() {
	head := b.entries[0].Event
	if changesName(head) {
		return
	}
	kept, handled, renamed := b.entries[:1], b.handled, false
	for i, e := range b.entries[1:] {
		renamed = renamed || e.Ino == head.Ino && changesName(e.Event)
		if renamed || e.Event != head {
			kept = append(kept, e)
		} else if i+1 < handled {
			b.handled--
		}
	}
	b.entries = kept
}

// collapse replaces all events but the first with one modification for each affected inode.
func (b *backlog) collapse() {
	b.entries = append([]entry{b.entries[0]}, summarize(b.entries[1:])...)
	b.handled = min(b.handled, 1)
}

// truncate discards all events but the first.
func (b *backlog) truncate() {
	b.entries, b.handled = slices.Clone(b.entries[:1]), min(b.handled, 1)
}

// summarize returns a modification for each directory or file that the entries affect.
func summarize(entries []entry) (summary []entry) {
	index := map[objstore.Ino]int{}
	for _, e := range entries {
		affected := [...]objstore.Ino{e.Dir, e.NewDir}
		if !changesName(e.Event) {
			affected[0] = e.Ino
		}
		for _, ino := range affected {
			if i, ok := index[ino]; ok {
				if e.last.After(summary[i].last) {
					summary[i].last = e.last
				}
			} else if ino != 0 {
				index[ino] = len(summary)
				summary = append(summary, entry{modification(ino), e.first, e.last})
			}
		}
	}
	return summary
}

func changesName(ev objstore.Event) bool { return ev.Dir != 0 }

func modification(ino objstore.Ino) objstore.Event {
	return objstore.Event{Kind: objstore.Modified, Ino: ino}
}
