package trash

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

const (
	noteInDeletedFolder = "skipped messages that stayed in another folder until it was deleted; they return with that folder, or by the paths of their files"
	noteCopies          = "some messages of a deleted folder are also in another folder; they return because the folder still had them when its deletion began, or up to 10 seconds earlier"
	noteMayBeUpload     = "%q returns although it equals %q, which may be an upload for another label; if that file came from an earlier restore, delete one of them"
)

// messageID identifies a message in any folder: by its Maildir name and size, or by its sdbox GUID.
type messageID struct {
	name string
	size uint64
}

// liveCopy is a message that the account has, or that the plan adds.
type liveCopy struct {
	folder  string
	ino     objstore.Ino
	changed int64
	entry   *merge.File // that the plan restores it from, or nil
	from    *merge.File // the last entry that it has stood for
}

// mayFollow reports whether a ctime can be later than the file's deletion.
func mayFollow(f *merge.File, ctime int64) bool { return ctime >= f.Deleted-int64(merge.ClockSkew) }

// Present finds the messages that the account has again, in another folder or under another
// name. A backup has returned them, and the user may have moved them since. The result has
// unix.EEXIST for these, and an error for each message that it cannot identify. With
// RestoreOptions.To, only the folders below that one count.
func (p *origin) Present(ctx context.Context, of *merge.Plan, files []*merge.File) (map[*merge.File]error, error) {
	if p.Plan = of; !p.To.KeepsFolders() || p.tree.Volume == objstore.RootVolume {
		return nil, nil
	}
	renamed := newLookalikes(p.Comparer)
	p.replacements = mailmerge.Replacements{}
	for _, f := range files {
		p.replacements.Add(f.Name, f.Attr)
	}
	live, err := p.liveCopies(ctx, files, renamed)
	if err != nil {
		return nil, err
	}
	p.twins = findTwins(p.tree)
	var kept, emptied []*merge.File // a message that can return to another folder does not also return to Trash
	for _, f := range files {
		if f.WasEmptied() {
			emptied = append(emptied, f)
		} else {
			kept = append(kept, f)
		}
	}
	returned, seen := map[*merge.File]error{}, map[objstore.Ino]bool{}
	for _, f := range append(kept, emptied...) {
		var id messageID
		if f.IsMessage() && f.Path() != p.Path && !p.To.IsSet() && p.replacements.Has(f.Offer()) {
			returned[f] = unix.EEXIST
		} else if f.IsMessage() {
			id = p.maildirID(f)
		} else if f.IsSdboxMessage() && !p.To.IsSet() {
			id.name, returned[f] = SdboxGUID(ctx, f.Offer())
		}
		if id.name == "" || returned[f] != nil {
			continue
		}
		folder, copies := f.Folder().Path, live[id]
		if p.wasEdited(f, copies) {
			returned[f] = errSdboxReplaced
		} else if slices.ContainsFunc(copies, func(c *liveCopy) bool { return isInItsFolderAs(f, c) }) {
			returned[f] = unix.EEXIST
		} else if i := slices.IndexFunc(copies, func(c *liveCopy) bool { return p.standsFor(c, f) }); i >= 0 {
			if returned[f], copies[i].from = unix.EEXIST, f; !p.To.IsSet() {
				p.Note(merge.NoteMoved)
			}
		} else if seen[f.Ino] && !f.WentWithDir && p.twins[f] == nil {
			returned[f] = unix.EEXIST
		} else if !p.AsksFor(f) && p.tree.belongsToDeletedFolder(f) {
			returned[f] = unix.EEXIST
			p.Note(noteInDeletedFolder)
			continue
		} else {
			if f.WentWithDir && len(copies) > 0 {
				p.Note(noteCopies)
			} else if other := renamed.doubtful[f]; other != "" {
				p.Note(fmt.Sprintf(noteMayBeUpload, f.Path(), other))
			}
			live[id] = append(copies, &liveCopy{folder: folder, ino: f.Ino, changed: math.MaxInt64, entry: f})
		}
		if !seen[f.Ino] {
			seen[f.Ino], p.otherNames[f] = true, p.tree.otherNames(f)
		}
	}
	return returned, nil
}

var errSdboxReplaced = errors.New("a program has replaced this sdbox file by another version of the message; 'pillarbox rollback' returns the earlier one")

// wasEdited reports whether another version of an sdbox message has the entry's name. A rollback has dealt with that before.
func (p *origin) wasEdited(f *merge.File, copies []*liveCopy) bool {
	if p.ForRollback || !f.IsSdboxMessage() || f.Dir.Removed() || len(copies) == 0 {
		return false
	}
	live := p.Live.Stat(f.Path())
	return !mailmerge.LooksAlike(live, f.Attr) && slices.ContainsFunc(copies, func(c *liveCopy) bool { return c.ino == live.Ino })
}

// isInItsFolderAs reports whether a copy makes the entry superfluous in its own folder. An sdbox folder
// can hold a message twice, which is certain only if both were removed with the folder.
func isInItsFolderAs(f *merge.File, c *liveCopy) bool {
	if c.folder != f.Folder().Path || c.entry == nil {
		return c.folder == f.Folder().Path
	}
	return c.entry.Folder() != f.Folder() || !f.WentWithDir
}

// standsFor reports whether a copy in another folder is the deleted message itself. A deleted folder
// gets back the messages that the user also had elsewhere.
func (p *origin) standsFor(c *liveCopy, f *merge.File) bool {
	isLive := c.entry == nil
	trashCounts := p.ForRollback && isLive
	discarded := mailmerge.IsTrashFolder(p.tree.Top.Path, c.folder) && !trashCounts
	expungedThere := func(twin *merge.File) bool { return twin.Folder().Path == c.folder && expungedTogether(f, twin) }
	switch askedFor := f.Path() == p.Path; {
	case c.folder == f.Folder().Path, askedFor, discarded:
		return false
	case !f.WentWithDir && slices.ContainsFunc(p.twins.of(f), expungedThere):
		return false
	case c.ino == f.Ino:
		movedToTrash := !isLive && !c.entry.WentWithDir && f.WasEmptied()
		return !f.WentWithDir || movedToTrash
	case areTwins(f, c.entry), areTwins(f, c.from), f.WentWithDir && p.IsLeftClosed(c.folder) && isLive:
		return false
	case f.Dir.Removed():
		return mayFollow(f, c.changed) && !p.twins.has(f, c.folder)
	}
	return true
}

// liveCopies lists the messages of the account that may be copies of some files, which come newest first.
func (p *origin) liveCopies(ctx context.Context, files []*merge.File, renamed *lookalikes) (map[messageID][]*liveCopy, error) {
	var oldestSdbox *merge.File
	names := map[string]bool{}
	for _, f := range files {
		if f.IsMessage() && f.Path() != p.Path {
			renamed.lookFor(f)
		} else if f.IsSdboxMessage() && !p.To.IsSet() {
			oldestSdbox = f
		}
	}
	if err := renamed.joinExpunged(ctx, p.tree.links.join); err != nil {
		return nil, err
	}
	for _, f := range files {
		if f.IsMessage() {
			names[p.tree.links.identity(f.Name)] = true
		}
	}
	if len(names) == 0 && oldestSdbox == nil {
		return nil, nil
	}
	listing, err := mailmerge.ListAccount(ctx, p.Store, p.Account)
	if err != nil {
		return nil, err
	}
	if err := p.findBadCopies(ctx, files, &listing); err != nil {
		return nil, err
	}
	live, sourceOf := map[messageID][]*liveCopy{}, p.sourceFolders(ctx, files)
	for _, m := range listing.Messages {
		p.replacements.Add(filepath.Base(m.Path), m.Attr)
		folder, sdbox := m.Folder(), maildir.IsDboxFile(m.Path)
		if sdbox {
			folder = filepath.Dir(m.Path)
		}
		folder, counts := sourceOf(folder)
		var id messageID
		switch name := p.tree.links.identity(filepath.Base(m.Path)); {
		case !counts:
		case !sdbox && names[name]:
			id = messageID{name, m.Attr.Size}
		case !m.Attr.IsRegular():
		case !sdbox:
			var original *merge.File
			if original, err = renamed.originalOf(ctx, m); original != nil {
				id = p.maildirID(original)
			}
		case oldestSdbox != nil && mayFollow(oldestSdbox, m.Attr.Ctime):
			id.name, err = SdboxGUID(ctx, mailmerge.File{From: p.Contents, Attr: m.Attr})
		}
		if err != nil && !objstore.Gone(err) {
			return nil, err
		} else if err = nil; id.name != "" {
			live[id] = append(live[id], &liveCopy{folder: folder, ino: m.Attr.Ino, changed: m.Attr.Ctime})
		}
	}
	return live, nil
}

// findBadCopies finds the messages that were replaced by a file of their name, which may have moved since.
// It takes those files out of the listing, because they stand for no message, and likewise a namesake with another text.
func (p *origin) findBadCopies(ctx context.Context, files []*merge.File, listing *mailmerge.Listing) error {
	inventory, bad := mailmerge.NewInventory(p.Comparer, p.Account, merge.OffersOf(files), listing.Messages), map[*mailmerge.Live]bool{}
	inventory.TrashCounts = p.ForRollback
	files = slices.DeleteFunc(slices.Clone(files), func(f *merge.File) bool {
		return !f.IsMessage() || f.WentWithDir || p.To.IsSet() || !p.ToOwner || len(inventory.Named(f.Name)) == 0
	})
	findings, err := inventory.FindAll(ctx, merge.OffersOf(files))
	if err != nil {
		return err
	}
	intact, differs := map[*mailmerge.Live]bool{}, map[*mailmerge.Live]bool{}
	for i, f := range files {
		found := findings[i]
		if found.Err != nil {
			f.CompareErr = found.Err
		} else if f.Bad = found.Bad(); f.Bad != nil {
			bad[f.Bad] = true
		}
		intact[found.Copy] = true
		for _, l := range found.Others {
			differs[l] = true
		}
	}
	listing.Messages = slices.DeleteFunc(listing.Messages, func(l *mailmerge.Live) bool { return bad[l] || differs[l] && !intact[l] })
	return nil
}

// sourceFolders maps a live folder to the one whose messages it receives, or else to itself.
// A folder outside the tree of RestoreOptions.To does not count.
func (p *origin) sourceFolders(ctx context.Context, files []*merge.File) func(live string) (source string, counts bool) {
	if !p.To.IsSet() {
		return func(live string) (string, bool) { return live, true }
	}
	sources, bases, seen := map[string]string{}, map[string]bool{}, map[*merge.Dir]bool{}
	for _, f := range files {
		if d := f.Folder(); f.IsMessage() && !seen[d] {
			seen[d] = true
			if to, err := p.FolderFor(ctx, d); err == nil { // the plan reports the error
				sources[to.Path], bases[to.Base] = d.Path, true
			}
		}
	}
	return func(live string) (string, bool) {
		for base := range bases {
			if mountpoint.Within(live, base) || filepath.Base(base)[0] == '.' && strings.HasPrefix(live, base+".") {
				return cmp.Or(sources[live], live), true
			}
		}
		return "", false
	}
}

func (p *origin) maildirID(f *merge.File) messageID {
	return messageID{p.tree.links.identity(f.Name), f.Attr.Size}
}

// SdboxGUID returns "" for a file without metadata.
func SdboxGUID(ctx context.Context, f mailmerge.File) (string, error) {
	var end strings.Builder
	err := f.ReadRange(ctx, &end, f.Attr.Size-min(f.Attr.Size, dboxfile.MaxTrailer), f.Attr.Size)
	return dboxfile.LastGUID(end.String()), err
}
