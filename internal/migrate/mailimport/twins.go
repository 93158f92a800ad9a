package mailimport

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// twins knows the messages of the source that their users already have under other names. The rule is the same
// for all formats and options: a message in any folder of a user's Maildir stands for one message of the source
// with the same text. twinSearch has the details.
//
// The scan offers each message. After finish, the results are safe for concurrent use.
type twins struct {
	destination
	box   *mailbox
	store Store
	note  func(Notice)

	offers map[string][]*offer // by the user's Maildir, until the scan leaves it
	top    string              // the Maildir that gets the current offers; "" if it does not exist yet

	present   map[string]bool   // the keys of the offers whose twins stay where they are
	misplaced map[string]string // by key, the paths of the twins that --delete moves
	paths     map[string]bool   // of all twins
	vacated   map[string]bool   // missing folders that would get no message

	digests map[pathKey]digest // of the converted offers, by digestKey

	heldBytes, heldMessages int64 // of the source, in files of the destination that the journal does not list
}

// offer is a message of the source.
type offer struct {
	key, folder string // see keyFor
	date, size  int64  // of the copy; seconds and bytes
	looseDate   bool   // see segment.hasLooseDate
	bytes       int64  // its share of Report.Bytes
	copied      bool   // by an earlier run, so that this one would not bring it back
	sums        fingerprint
	file        string // of a Maildir; it is hashed only when needed
}

func newTwins(d destination, box *mailbox, store Store, note func(Notice)) twins {
	return twins{
		destination: d, box: box, store: store, note: note, offers: map[string][]*offer{}, digests: map[pathKey]digest{},
		present: map[string]bool{}, misplaced: map[string]string{}, paths: map[string]bool{}, vacated: map[string]bool{},
	}
}

// keyFor returns the path that an item would get. For converted mail it returns the folder and the unique name.
func (t *twins) keyFor(it *item) string {
	path := filepath.Join(t.dst, it.rel)
	if it.converted {
		return slotOf(path)
	}
	return path
}

// slotOf returns the folder and the unique name of a message. A change of flags keeps them.
func slotOf(path string) string {
	return filepath.Join(filepath.Dir(filepath.Dir(path)), uniqueName(path))
}

// enter announces the folder or the Maildir that gets the next offers.
func (t *twins) enter(ctx context.Context, dir string) error {
	if t.top = t.maildirOf(dir); t.offers[t.top] == nil && !isDir(t.top) {
		t.top = ""
	}
	return t.compareAllBut(ctx, dir)
}

// finish ends the scan.
func (t *twins) finish(ctx context.Context) error { return t.compareAllBut(ctx, "") }

// compareAllBut compares the Maildirs that do not hold a directory. So only one user's offers are in memory.
func (t *twins) compareAllBut(ctx context.Context, dir string) error {
	for top, offers := range t.offers {
		if within(top, dir) {
			continue
		}
		delete(t.offers, top)
		if err := t.compare(ctx, top, offers); err != nil {
			return fmt.Errorf("compare the source with the mail in %s: %w", top, err)
		}
	}
	return nil
}

// maildirOf returns the top of the Maildir that has a folder. It may lie above the destination.
func (t *twins) maildirOf(dir string) string {
	if t.box.top != "" && within(t.box.top, dir) {
		return t.box.top
	}
	if t.isDottedFolder(dir) {
		return filepath.Dir(dir)
	}
	for within(dir, t.root) && t.isNestedFolder(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// isDottedFolder reports whether a directory is a folder of a Maildir++.
func (t *twins) isDottedFolder(dir string) bool {
	parent := filepath.Dir(dir)
	return isDotted(dir) && (HasMaildirParts(parent) || dir != t.root && IsFolderTree(parent))
}

// isNestedFolder reports whether a directory lies in another folder of the same user, as with Dovecot's LAYOUT=fs.
func (t *twins) isNestedFolder(dir string) bool {
	parent := filepath.Dir(dir)
	inOneAccount := t.store.Point == "" || t.store.Levels(parent) <= 0
	return dir != parent && inOneAccount && HasMaildirParts(parent)
}

func isDotted(path string) bool { return strings.HasPrefix(filepath.Base(path), ".") }

// offerFile notes a file of a Maildir, if it is a message.
func (t *twins) offerFile(e *entry) {
	if t.top != "" && within(t.top, folderOfMessage(filepath.Join(t.dst, e.rel))) {
		t.add(&item{rel: e.rel, size: e.st.Size, mtime: mtimeOf(&e.st)}, offer{bytes: e.bytes(), file: e.src})
	}
}

// offerConverted notes a message of an mbox or an .eml file for each of its folders.
func (t *twins) offerConverted(e *entry, m *mboxFile, seg *segment) error {
	if t.top == "" || seg.Internal {
		return nil
	}
	text, err := seg.text(m)
	if err != nil {
		return err
	}
	sums := fingerprintOf(text)
	t.digests[digestKey(m, seg)] = sums.exact
	for _, rel := range e.foldersOf(seg) {
		t.add(e.message(t.j, m, seg, rel, seg.Flags, sums.exact), offer{looseDate: seg.hasLooseDate(), bytes: seg.Next - seg.From, sums: sums})
	}
	return nil
}

func (t *twins) add(it *item, o offer) {
	rec, known := t.j.file(it.rel)
	unchanged := rec.size == it.size && rec.mtime == it.mtime
	o.copied = known && rec.durable && unchanged
	o.key, o.folder = t.keyFor(it), folderOfMessage(filepath.Join(t.dst, it.rel))
	o.date, o.size = secondsOf(it.mtime), it.size
	t.offers[t.top] = append(t.offers[t.top], &o)
}

// compare adds the twins in one user's Maildir to the results.
func (t *twins) compare(ctx context.Context, top string, offers []*offer) error {
	search := twinSearch{destination: t.destination, layout: t.box}
	if top != t.box.top { // converted mail is a Maildir++, but a copied Maildir may have any layout
		search.layout, search.anyLayout = &mailbox{top: top}, slices.ContainsFunc(offers, func(o *offer) bool { return o.file != "" })
	}
	if err := search.run(ctx, offers); err != nil {
		return err
	}
	needed := map[string]bool{} // by folder: it gets or has a message
	for _, o := range offers {
		l, missing := search.found[o.key], search.missing[o.key]
		switch {
		case l == nil:
		case search.moves(o, l):
			t.misplaced[o.key], t.paths[l.Path] = l.Path, true
		default:
			t.present[o.key], t.paths[l.Path] = true, true
		}
		ownsTwin := l != nil && t.owns(l)
		if inJournal := t.imported(o) || ownsTwin; !missing && !inJournal {
			t.heldBytes, t.heldMessages = t.heldBytes+o.bytes, t.heldMessages+1
		}
		folder, deleted := childOf(top, o.folder), missing && o.copied
		belongsHere := !t.present[o.key] && !deleted
		needed[folder] = needed[folder] || belongsHere
	}
	for _, folder := range slices.Sorted(maps.Keys(needed)) {
		isNewSubfolder := !search.dirs[folder] && isDotted(folder) && !within(folder, t.root)
		if isNewSubfolder && !needed[folder] {
			t.vacated[folder] = true
			t.note(Notice{Kind: Skipped, Path: folder, Reason: "the folder is not created, because the user has its messages in other folders or has deleted them"})
		}
	}
	return nil
}

// childOf returns the directory directly in top that is dir or holds it. For top itself it returns top.
func childOf(top, dir string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(dir[len(top):], "/"), "/")
	return filepath.Join(top, name)
}

// has reports whether an item needs no copy, because the destination has it under another name.
func (t *twins) has(it *item) bool { return len(t.present) > 0 && t.present[t.keyFor(it)] }

// moveIntoPlace gives a misplaced twin the path of its item. The caller then compares the contents.
func (t *twins) moveIntoPlace(it *item) error {
	if len(t.misplaced) == 0 {
		return nil
	}
	from, to := t.misplaced[t.keyFor(it)], filepath.Join(t.dst, it.rel)
	if _, err := os.Lstat(to); from == "" || err == nil {
		return nil
	}
	t.j.touch(filepath.Dir(from))
	return at("move a message to", to, os.Rename(from, to))
}

// isVacated reports whether a path of the destination is, or lies in, a folder that the import does not create.
func (t *twins) isVacated(rel string) bool {
	for ; len(t.vacated) > 0 && rel != "."; rel = filepath.Dir(rel) {
		if t.vacated[filepath.Join(t.dst, rel)] {
			return true
		}
	}
	return false
}

// omitVacated wraps a visitor, so that it sees only the messages of a vacated folder, and no subscription to one.
func (t *twins) omitVacated(visit func(*entry) error) func(*entry) error {
	return func(e *entry) error {
		e.subscriptions = slices.DeleteFunc(e.subscriptions, func(name string) bool { return t.vacated[filepath.Join(t.dst, e.rel, "."+name)] })
		isMessage := (e.kind == fileKind || e.kind == linkKind) && folderOfMessage(e.rel) != ""
		if isMail := isMessage || e.kind == mboxKind; !isMail && t.isVacated(e.rel) {
			return nil
		}
		return visit(e)
	}
}
