package mailmerge

import (
	"context"
	"fmt"
	"path"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// Live is a message that the target has.
type Live struct {
	Path string // only a name if the store's trash has it
	Attr objstore.Attr

	expected bool // the source has this name in this folder
	taken    bool // it stands for an offered message
}

// Folder returns the directory above cur or new.
func (l *Live) Folder() string { return path.Dir(path.Dir(l.Path)) }

// State is the result of comparing a live message with an offered one.
type State uint8

// The states. Only Intact and Rewritten count as present.
const (
	Intact     State = iota
	Rewritten        // it differs on purpose: the mail server has encrypted it, or a restore has replaced it
	Changed          // it has another text
	Unreadable       // its data is damaged
	Gone             // it was deleted after the listing
)

// Comparer decides whether live messages are intact. It is not safe for concurrent use.
type Comparer struct {
	Earlier, Live Digests

	// Suspect means that the target may have damaged files. Metadata does not show that, so each message is read.
	Suspect bool
	// Quick takes files with equal size and mtime for equal.
	Quick bool
	// OffersOriginals means that the source precedes the damage, so an older mtime does not excuse another text.
	OffersOriginals bool
	// SparesOlderFiles means that a deleted file replaces no live one that was created before it, whatever their mtimes.
	SparesOlderFiles bool
}

// NewComparer takes the source, and the target's own files.
func NewComparer(earlier, live Source) *Comparer {
	return &Comparer{Earlier: Digests{From: earlier}, Live: Digests{From: live}}
}

// unchanged relies on the ctime, which no program can set. Tiering, packing and the restore of a store keep it.
// A change of flags alters it, so the contents then decide.
func (c *Comparer) unchanged(offered, live objstore.Attr) bool {
	return LooksAlike(offered, live) && (c.Quick || offered.Ino == live.Ino && offered.Ctime == live.Ctime)
}

// Verify compares a live message with an offered one of the same name or inode.
func (c *Comparer) Verify(ctx context.Context, offered File, live *Live) (State, error) {
	unchanged := c.unchanged(offered.Attr, live.Attr)
	if offered.Attr.IsRegular() != live.Attr.IsRegular() {
		return Rewritten, nil
	} else if unchanged && !c.Suspect || !live.Attr.IsRegular() {
		return Intact, nil
	}
	now, err := c.Live.Of(ctx, live.Attr)
	switch {
	case err != nil:
		return 0, err
	case objstore.Gone(now.Err):
		return Gone, nil
	case IsDamaged(now.Err):
		return Unreadable, nil
	case now.Err != nil:
		return 0, fmt.Errorf("read %q: %w", live.Path, now.Err)
	case unchanged:
		return Intact, nil
	}
	wasOverwritten := offered.EarlierTextOf == live.Attr.Ino
	isExtended := extends(path.Base(live.Path), offered.Name) && live.Attr.Mtime >= offered.Attr.Mtime // an older one is a script's backup
	was, err := c.Earlier.Of(ctx, offered.Attr)
	switch {
	case err != nil:
		return 0, err
	case was.Err != nil && LooksAlike(offered.Attr, live.Attr): // nothing better is on offer
		return Intact, nil
	case live.Attr.Size != offered.Attr.Size && isExtended: // gzip has compressed it, not the mail server
		return Changed, nil
	case wasOverwritten && live.Attr.Size != offered.Attr.Size && was.wrapping == now.wrapping: // likewise
		return Changed, nil
	case was.Err == nil && was.Sum == now.Sum:
		return Intact, nil
	case was.Err == nil && was.wrapping != now.wrapping, !wasOverwritten && c.supersedes(live, offered):
		return Rewritten, nil
	}
	return Changed, nil // if the offered file is unreadable, its copy fails
}

// supersedes reports whether a live message is an earlier text than the offered one, or has replaced that and
// was not written since. Otherwise a bad copy would return from the trash, or from a later backup.
func (c *Comparer) supersedes(live *Live, offered File) bool {
	name := uniqueName(live.Path)
	hasReplacedIt := slices.Contains(restoreMark.FindAllString(name, -1), fmt.Sprint("_restored", offered.Attr.Ino.Local()))
	if c.OffersOriginals && !hasReplacedIt {
		return false
	}
	if c.SparesOlderFiles && live.Attr.Ino < offered.Entry && offered.EarlierTextOf == 0 {
		return true
	}
	replaced := restoreMark.MatchString(name) && name != maildir.UniqueName(offered.Name)
	return live.Attr.Mtime < offered.Attr.Mtime || replaced && live.Attr.Mtime <= offered.Attr.Ctime
}

// Finding says whether the target has an offered message.
type Finding struct {
	Copy  *Live // stands for the message; nil if that must return
	State State // of Copy

	Changed, Unreadable []*Live // the message's bad copies
	Others              []*Live // have its name and another text, and may be other mail

	InTrash bool  // the IMAP folder Trash has a copy that does not count
	Doubt   error // why it is unknown whether the target has the message under another name
	Err     error // why the search has failed; see Inventory.FindAll
}

// IsIntact reports whether the target has the message with its text.
func (f Finding) IsIntact() bool { return f.Copy != nil && f.State == Intact }

// Bad returns the copy that the message replaces, or nil. Beside a Copy, that is what an interrupted replacement has left.
func (f Finding) Bad() *Live {
	for _, bad := range slices.Concat(f.Changed, f.Unreadable) {
		if f.Copy == nil || uniqueName(f.Copy.Path) == ReplacementName(bad, path.Base(f.Copy.Path)) {
			return bad
		}
	}
	return nil
}

func (f *Finding) add(live *Live, s State) {
	switch {
	case s == Changed:
		f.Changed = append(f.Changed, live)
	case s == Unreadable:
		f.Unreadable = append(f.Unreadable, live)
	case s != Gone && (f.Copy == nil || s < f.State):
		f.Copy, f.State = live, s
	}
}

// Among verifies the live messages that have the name of an offered one.
func (c *Comparer) Among(ctx context.Context, offered File, namesakes []*Live) (f Finding, _ error) {
	for _, live := range namesakes {
		s, err := c.Verify(ctx, offered, live)
		if err != nil {
			return f, err
		}
		f.add(live, s)
	}
	return f, nil
}
