package mailimport

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/objstore"
)

// destination is the directory that an import fills, with the records of the earlier runs.
type destination struct {
	dst    string // Options.Dst
	root   string // the part of dst that this run fills; see run.only
	delete bool   // Options.Delete
	j      *journal
	target func() (*onmount.Target, error)
}

func (d *destination) relOf(path string) string { return strings.TrimPrefix(path, d.dst+"/") }

// lists reports whether an earlier run has copied a message to a folder, with any flags.
func (d *destination) lists(folder, path string) bool {
	_, known := d.j.message(d.relOf(filepath.Join(folder, uniqueName(path))))
	return known
}

// imported reports whether an earlier run has copied an offer.
func (d *destination) imported(o *offer) bool { return d.lists(o.folder, o.key) }

// owns reports whether an earlier run has put a message into its present folder.
func (d *destination) owns(l *mailmerge.Live) bool { return d.lists(l.Folder(), l.Path) }

// twinSearch compares the offers with one user's Maildir. It reads only the messages that a clue points to.
type twinSearch struct {
	destination
	layout    *mailbox // of the Maildir
	anyLayout bool     // the mail server may show other folders too

	dirs    map[string]bool            // of the Maildir
	missing map[string]bool            // the keys of the offers that have neither their own copy nor a twin
	found   map[string]*mailmerge.Live // the twins, by key

	// The messages that are no offer's own copy. They move to byText when an offer has their clue.
	unread map[clue][]*mailmerge.Live
	byText map[clue]map[textSum][]*mailmerge.Live
	sums   map[*mailmerge.Live]fingerprint
	taken  map[*mailmerge.Live]bool
}

// clue is a property that a move keeps. Only one of its fields is set.
type clue struct {
	date, size int64
	name       string
}

func (o *offer) clues() []clue {
	clues := []clue{{date: o.date}, {name: uniqueName(o.key)}}
	if o.looseDate {
		clues = append(clues, clue{size: o.size})
	}
	return clues
}

func secondsOf(nanoseconds int64) int64 { return time.Unix(0, nanoseconds).Unix() }

// namesOnly saves mailmerge.ListAccount the stat of each message.
type namesOnly struct{ mailmerge.Target }

func (namesOnly) Stat(context.Context, string) (*objstore.Attr, error) { return &objstore.Attr{}, nil }

// run starts again if the user renames a message meanwhile.
func (s *twinSearch) run(ctx context.Context, offers []*offer) error {
	to, err := s.target()
	if err != nil {
		return err
	}
	for range mailmerge.MaxPasses {
		var live mailmerge.Listing
		if live, err = mailmerge.ListAccount(ctx, namesOnly{to}, s.layout.top); err != nil {
			return err
		}
		s.dirs, s.found = live.Dirs, map[string]*mailmerge.Live{}
		others := s.dropOwnCopies(offers, live.Messages)
		if len(s.missing) == 0 || len(others) == 0 {
			return nil
		}
		if err = s.index(ctx, to, others); err == nil {
			err = s.match(ctx, offers)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return err
}

// dropOwnCopies finds the offers that have a copy under their own name, and returns the other messages.
func (s *twinSearch) dropOwnCopies(offers []*offer, live []*mailmerge.Live) []*mailmerge.Live {
	s.missing = map[string]bool{}
	for _, o := range offers {
		s.missing[o.key] = true
	}
	others := map[string]*mailmerge.Live{} // by slot
	live = slices.DeleteFunc(live, func(l *mailmerge.Live) bool {
		slot := slotOf(l.Path)
		own := s.missing[l.Path] || s.missing[slot]
		delete(s.missing, l.Path)
		if delete(s.missing, slot); !own {
			others[slot] = l
		}
		return own
	})
	for _, o := range offers {
		if !s.missing[o.key] || o.file == "" {
			continue
		}
		slot := slotOf(o.key)
		if l := others[slot]; l != nil && s.isReflaggedInSource(o, l) {
			delete(s.missing, o.key)
			delete(others, slot)
		}
	}
	return slices.DeleteFunc(live, func(l *mailmerge.Live) bool { return others[slotOf(l.Path)] == nil })
}

// isReflaggedInSource reports whether followFlags will give an earlier run's copy the offer's name.
func (s *twinSearch) isReflaggedInSource(o *offer, l *mailmerge.Live) bool {
	return s.owns(l) && (!s.j.has(s.relOf(o.key)) || s.j.has(s.relOf(l.Path)))
}

func (s *twinSearch) index(ctx context.Context, to mailmerge.Target, others []*mailmerge.Live) error {
	s.unread, s.byText = map[clue][]*mailmerge.Live{}, map[clue]map[textSum][]*mailmerge.Live{}
	s.sums, s.taken = map[*mailmerge.Live]fingerprint{}, map[*mailmerge.Live]bool{}
	for _, l := range others {
		attr, err := to.Stat(ctx, l.Path)
		if err != nil {
			return err
		} else if attr == nil {
			return fs.ErrNotExist
		}
		if l.Attr = *attr; attr.IsRegular() {
			for _, c := range []clue{{date: secondsOf(attr.Mtime)}, {name: uniqueName(l.Path)}, {size: int64(attr.Size)}} {
				s.unread[c] = append(s.unread[c], l)
			}
		}
	}
	return nil
}

// match pairs the offers with their likeliest twins first. So a message that the source has in
// two folders, and the user in one, is copied to the folder that has never had it.
func (s *twinSearch) match(ctx context.Context, offers []*offer) error {
	for _, likely := range []func(*offer, *mailmerge.Live) bool{
		func(o *offer, l *mailmerge.Live) bool { return l.Folder() == o.folder },
		func(o *offer, l *mailmerge.Live) bool { return s.imported(o) && hasNameOf(o, l) },
		func(o *offer, _ *mailmerge.Live) bool { return s.imported(o) },
		hasNameOf,
		func(*offer, *mailmerge.Live) bool { return true },
	} {
		for _, o := range offers {
			if !s.missing[o.key] {
				continue
			}
			if err := s.take(ctx, o, likely); err != nil {
				return err
			}
		}
	}
	return nil
}

// moves reports whether a twin gets the folder and the flags that the source has. The user's changes to
// a copy that the journal lists are newer than the source, so they stay.
func (s *twinSearch) moves(o *offer, l *mailmerge.Live) bool {
	identical := int64(l.Attr.Size) == o.size && s.sums[l].exact == o.sums.exact
	return s.delete && identical && !s.imported(o) && within(s.root, l.Path)
}

func hasNameOf(o *offer, l *mailmerge.Live) bool { return uniqueName(l.Path) == uniqueName(o.key) }

// canStandFor reports whether a message with an offer's text may be its twin.
func (s *twinSearch) canStandFor(o *offer, l *mailmerge.Live) bool {
	if onlyFlagsDiffer := l.Folder() == o.folder && hasNameOf(o, l); onlyFlagsDiffer {
		return true
	}
	if s.owns(l) && (s.delete || !within(s.root, l.Path)) { // this run removes it, or it is another part of the source
		return false
	}
	if hidden := !s.anyLayout && !s.layout.shows(l.Folder()); hidden && l.Folder() != o.folder {
		return false
	}
	// As in a restore, mail in Trash is deleted. The journal keeps deleted mail from returning.
	isTrash := func(folder string) bool { return mailmerge.IsTrashFolder(s.layout.top, folder) }
	return !isTrash(l.Folder()) || isTrash(o.folder) || s.imported(o) || s.moves(o, l)
}

// take gives an offer a twin, if it has a likely one.
func (s *twinSearch) take(ctx context.Context, o *offer, likely func(*offer, *mailmerge.Live) bool) error {
	for _, c := range o.clues() {
		if err := s.read(ctx, c); err != nil {
			return err
		}
		texts := s.byText[c]
		if texts == nil {
			continue
		}
		if o.file != "" && o.sums == (fingerprint{}) {
			o.sums, _ = fingerprintOfFile(o.file) // the copy reports errors
		}
		same := texts[o.sums.text]
		if i := slices.IndexFunc(same, func(l *mailmerge.Live) bool { return !s.taken[l] && likely(o, l) && s.canStandFor(o, l) }); i >= 0 {
			s.found[o.key], s.taken[same[i]] = same[i], true
			texts[o.sums.text] = slices.Delete(same, i, i+1)
			delete(s.missing, o.key)
			break
		}
	}
	return nil
}

func (s *twinSearch) read(ctx context.Context, c clue) (err error) {
	for _, l := range s.unread[c] {
		sum, known := s.sums[l]
		if !known {
			if sum, err = fingerprintOfFile(l.Path); err != nil || ctx.Err() != nil {
				return errors.Join(err, context.Cause(ctx))
			}
		}
		if s.sums[l] = sum; s.byText[c] == nil {
			s.byText[c] = map[textSum][]*mailmerge.Live{}
		}
		s.byText[c][sum.text] = append(s.byText[c][sum.text], l)
	}
	delete(s.unread, c)
	return nil
}
