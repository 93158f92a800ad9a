package mailmerge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// MaxPasses limits how often an account is listed while its user works.
const MaxPasses = 20

// Listing has the directories and the Maildir and sdbox messages of a live account.
type Listing struct {
	Messages []*Live
	Dirs     map[string]bool
}

// ListAccount makes at least two passes over an account, because a message or a folder can move behind one.
// The account may be missing.
func ListAccount(ctx context.Context, to Target, account string) (Listing, error) {
	l := lister{to: to, seen: map[place]bool{}}
	for range MaxPasses {
		before := l.Dirs
		l.Dirs, l.settled = map[string]bool{}, before != nil
		err := l.walk(ctx, account)
		if errors.Is(err, fs.ErrNotExist) {
			return l.Listing, nil
		} else if err != nil || l.settled && maps.Equal(l.Dirs, before) {
			slices.SortFunc(l.Messages, func(a, b *Live) int { return cmp.Compare(a.Path, b.Path) }) // so that a dry run chooses the same ones
			return l.Listing, err
		}
	}
	return Listing{}, fmt.Errorf("the folders in %q keep changing; repeat the command", account)
}

// place identifies a message in a folder, with any flags.
type place struct{ folder, name string }

type lister struct {
	Listing
	to      Target
	seen    map[place]bool
	settled bool
}

// MaxPath is the length from which no system call accepts a path, so that no mail server reaches a file.
const MaxPath = 4096

func (l *lister) walk(ctx context.Context, dir string) error {
	entries, err := l.to.List(ctx, dir)
	if err := cmp.Or(context.Cause(ctx), err); err != nil {
		return err
	}
	l.Dirs[dir] = true
	for _, e := range entries {
		var err error
		switch file := path.Join(dir, e.Name); {
		case len(file) >= MaxPath:
		case e.Type == objstore.ModeDir && !maildir.IsDeletedFolder(e.Name) && !e.Ino.IsVolumeRoot():
			err = l.walk(ctx, file)
		case e.Type != objstore.ModeDir && maildir.IsMessagePath(file):
			err = l.add(ctx, file, e.Attr)
		}
		if errors.Is(err, fs.ErrNotExist) {
			l.settled = false
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) add(ctx context.Context, file string, a *objstore.Attr) (err error) {
	at := place{path.Dir(path.Dir(file)), uniqueName(file)}
	if l.seen[at] {
		return nil
	}
	if a == nil {
		if a, err = l.to.Stat(ctx, file); err != nil || a == nil {
			return cmp.Or(err, fs.ErrNotExist)
		}
	}
	l.seen[at], l.Messages = true, append(l.Messages, &Live{Path: file, Attr: *a})
	return nil
}

// Offer is a Maildir message of a source.
type Offer struct {
	File
	Folder string // its path in the target
}

// Inventory decides which Maildir messages of a source an account has. A move keeps a message's name or its
// inode, and a restore keeps its name. After both, only its size, time and contents are left.
type Inventory struct {
	*Comparer

	// AnyCopy means that a message is present if any folder has it. Otherwise each live message stands for one
	// offered message, and one that the user has moved to the IMAP folder Trash stands for none.
	AnyCopy bool
	// TrashCounts treats the IMAP folder Trash like any other.
	TrashCounts bool

	account string
	offered map[string]bool // names
	inodes  map[objstore.Ino]Stamp
	places  map[place]bool
	filled  map[place]bool // by a live message, also by one that stands for an offered message of that folder
	byName  map[string][]*Live
	byStamp map[Stamp][]*Live
	byInode map[objstore.Ino][]*Live
}

// NewInventory takes all messages of the source, also those that the caller will not ask for.
func NewInventory(c *Comparer, account string, offers []Offer, live []*Live) *Inventory {
	inv := &Inventory{
		Comparer: c, account: account, offered: map[string]bool{}, inodes: map[objstore.Ino]Stamp{}, places: map[place]bool{}, filled: map[place]bool{},
		byName: map[string][]*Live{}, byStamp: map[Stamp][]*Live{}, byInode: map[objstore.Ino][]*Live{},
	}
	for _, o := range offers {
		name := nameKey(o.Name)
		inv.offered[name], inv.inodes[o.Attr.Ino], inv.places[place{o.Folder, name}] = true, StampOf(o.Attr), true
	}
	for _, l := range live {
		if name := nameKey(path.Base(l.Path)); !maildir.IsDboxFile(l.Path) {
			l.expected, inv.filled[place{l.Folder(), name}] = inv.places[place{l.Folder(), name}], true
			inv.byName[name], inv.byStamp[StampOf(l.Attr)] = append(inv.byName[name], l), append(inv.byStamp[StampOf(l.Attr)], l)
			inv.byInode[l.Attr.Ino] = append(inv.byInode[l.Attr.Ino], l)
			for _, stem := range stems(name) {
				if inv.offered[stem] && !inv.offered[name] {
					inv.byName[stem] = append(inv.byName[stem], l)
				}
			}
		}
	}
	return inv
}

// Named returns the live messages that have a name, also with an extension, in any folder.
func (inv *Inventory) Named(name string) []*Live { return inv.byName[nameKey(name)] }

// isSame reports whether a file in another folder is the offered message, whatever text it has now.
// A restored store can issue an inode number again, and only a delivery's name is unique across folders.
func (o Offer) isSame(l *Live) bool {
	sameName := nameKey(path.Base(l.Path)) == nameKey(o.Name)
	if l.Attr.Ino == o.Attr.Ino {
		return sameName || l.Attr.Atime == o.Attr.Atime || LooksAlike(l.Attr, o.Attr)
	}
	return sameName && deliveryName.MatchString(o.Name) || slices.Contains(stems(path.Base(l.Path)), nameKey(o.Name))
}

// candidates returns the live messages that may be an offered one: in its folder, moved, and moved under another name.
func (inv *Inventory) candidates(o Offer) (own, moved, renamed []*Live) {
	standsForOther := func(l *Live) bool { return l.expected || l.taken || inv.isCopyOfNeighbor(l, o) }
	spare := func(l *Live) bool { return inv.AnyCopy || !standsForOther(l) }
	named := inv.Named(o.Name)
	for _, l := range named {
		if extended := nameKey(path.Base(l.Path)) != nameKey(o.Name); !extended && (l.Folder() == o.Folder || inv.AnyCopy) {
			own = append(own, l)
		} else if spare(l) && (l.Attr.Size == o.Attr.Size || o.isSame(l)) {
			moved = append(moved, l)
		}
	}
	for _, l := range inv.byInode[o.Attr.Ino] {
		if spare(l) && !slices.Contains(named, l) && o.isSame(l) {
			moved = append(moved, l)
		}
	}
	for _, l := range inv.byStamp[StampOf(o.Attr)] {
		stamp, offeredInode := inv.inodes[l.Attr.Ino]
		switch otherMessage := inv.offered[nameKey(path.Base(l.Path))] || offeredInode && stamp == StampOf(l.Attr); {
		case !spare(l) || slices.Contains(named, l) || l.Attr.Ino == o.Attr.Ino:
		case !otherMessage && l.Attr.IsRegular() && o.Attr.IsRegular():
			renamed = append(renamed, l)
		}
	}
	return own, moved, renamed
}

// isCopyOfNeighbor reports whether a live message elsewhere has the name of another message in an offer's folder.
func (inv *Inventory) isCopyOfNeighbor(l *Live, o Offer) bool {
	name := nameKey(path.Base(l.Path))
	there := place{o.Folder, name}
	neighborExists := inv.places[there] || inv.filled[there]
	return l.Folder() != o.Folder && name != nameKey(o.Name) && neighborExists
}

// prepare reads the files that Find will need for some messages, several at a time.
func (inv *Inventory) prepare(ctx context.Context, offers []Offer) error {
	var earlier, live []objstore.Attr
	for _, o := range offers {
		own, moved, renamed := inv.candidates(o)
		if len(own) > 0 {
			moved, renamed = nil, nil
		}
		for _, l := range slices.Concat(own, moved, renamed) {
			unchanged := inv.unchanged(o.Attr, l.Attr) && !slices.Contains(renamed, l)
			if !unchanged {
				earlier = append(earlier, o.Attr)
			}
			if !unchanged || inv.Suspect {
				live = append(live, l.Attr)
			}
		}
	}
	return cmp.Or(inv.Earlier.Load(ctx, earlier), inv.Live.Load(ctx, live))
}

// FindAll is Find for many messages. It fails only in an outage; any other error is in the message's Finding.
func (inv *Inventory) FindAll(ctx context.Context, offers []Offer) (all []Finding, _ error) {
	if err := inv.prepare(ctx, offers); err != nil {
		return nil, err
	}
	for _, o := range offers {
		f, err := inv.Find(ctx, o)
		if f.Err = err; ctx.Err() != nil || errors.Is(err, objstore.Unavailable) {
			return nil, cmp.Or(context.Cause(ctx), err)
		}
		all = append(all, f)
	}
	return all, nil
}

// Find looks for an offered message.
func (inv *Inventory) Find(ctx context.Context, o Offer) (Finding, error) {
	f, err := inv.find(ctx, o)
	if err != nil || f.Copy == nil || f.Bad() != nil || !restoreMark.MatchString(uniqueName(f.Copy.Path)) {
		return f, err
	}
	for _, l := range slices.Concat(inv.Named(o.Name), inv.byInode[o.Attr.Ino]) { // an interrupted replacement leaves both
		if l.Folder() == f.Copy.Folder() && uniqueName(f.Copy.Path) == ReplacementName(l, o.Name) {
			return inv.Among(ctx, o.File, []*Live{f.Copy, l})
		}
	}
	return f, nil
}

func (inv *Inventory) find(ctx context.Context, o Offer) (Finding, error) {
	own, moved, renamed := inv.candidates(o)
	f, err := inv.Among(ctx, o.File, own)
	if err != nil || f.Copy != nil || f.Bad() != nil && !inv.AnyCopy { // a good copy in another folder does not mend this one
		return f, err
	}
	var deleted *Live
	for i, l := range slices.Concat(moved, renamed) {
		var s State
		if i < len(moved) {
			s, err = inv.Verify(ctx, o.File, l)
		} else {
			s, err = inv.verifyRenamed(ctx, o, l, &f)
		}
		switch inTrash := !inv.AnyCopy && !inv.TrashCounts && IsTrashFolder(inv.account, l.Folder()); {
		case err != nil:
			return f, err
		case s == Intact && inTrash:
			deleted = cmp.Or(deleted, l)
		case s == Intact, s == Rewritten && l.Attr.Ino == o.Attr.Ino && !inTrash:
			f.add(l, s)
			f.Doubt, l.taken, inv.filled[place{o.Folder, nameKey(path.Base(l.Path))}] = nil, true, true
			return f, nil
		case !inTrash && o.isSame(l) && f.Bad() == nil && (s == Changed || s == Unreadable):
			f.add(l, s)
			l.taken = true
		case s == Changed:
			f.Others = append(f.Others, l)
		}
	}
	if deleted != nil {
		if deleted.taken = true; IsTrashFolder(inv.account, o.Folder) {
			f.add(deleted, Intact)
		} else {
			f.InTrash = true
		}
	}
	return f, nil
}

// verifyRenamed returns Intact or Gone. Only equal contents make a file of another name and inode a copy.
func (inv *Inventory) verifyRenamed(ctx context.Context, o Offer, l *Live, f *Finding) (State, error) {
	equal, doubt, err := inv.Equal(ctx, o.Attr, l)
	if f.Doubt = cmp.Or(f.Doubt, doubt); equal {
		return Intact, nil
	}
	return Gone, err
}

// Equal compares the contents of an offered and a live file. Doubt says why one of them cannot be read.
func (c *Comparer) Equal(ctx context.Context, offered objstore.Attr, live *Live) (equal bool, doubt, _ error) {
	now, err := c.Live.Of(ctx, live.Attr)
	switch {
	case err != nil || objstore.Gone(now.Err):
		return false, nil, err
	case now.Err != nil:
		return false, fmt.Errorf("%q may be the same message; if that file stays unreadable, remove it and repeat the command: %w", live.Path, now.Err), nil
	}
	was, err := c.Earlier.Of(ctx, offered)
	return err == nil && was.Err == nil && was.Sum == now.Sum, was.Err, err
}
