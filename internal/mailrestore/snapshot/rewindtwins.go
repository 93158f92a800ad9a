package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// ReportTwins names the newer files that may be a script's copies or edits of other messages, or else the user's own mail. They stay.
func (c *Comparison) ReportTwins(ctx context.Context) error {
	t := c.newTwins()
	for _, l := range t.files {
		if err := t.checkTrash(ctx, l); err != nil {
			return err
		}
		if err := t.checkReplaced(ctx, l); err != nil {
			return err
		}
		candidates, err := t.of(ctx, l)
		if err != nil {
			return err
		}
		for _, twin := range candidates {
			t.nameOneOf(l, twin)
		}
	}
	return c.tree.probe.Err()
}

func (t *twins) nameOneOf(l, twin *mailmerge.Live) {
	isItsEdit := !t.isEarlier[twin] && stemOf(twin.Path) == stemOf(l.Path) && twin.Attr.Mtime > l.Attr.Mtime
	if t.isEarlier[l] || isItsEdit {
		l, twin = twin, l
	}
	t.name(l, fmt.Sprintf("it is either a script's copy of %q, or other mail; compare the two, and delete any copy", twin.Path))
}

// twins has the state of ReportTwins.
type twins struct {
	*Comparison
	files     []*mailmerge.Live        // the Maildir messages
	isEarlier map[*mailmerge.Live]bool // it stands for a message of the snapshot
	keptName  map[*mailmerge.Live]bool // and has the name of that message
	isNamed   map[*mailmerge.Live]bool

	// These are by stemOf.
	live      map[string][]*mailmerge.Live
	deleted   map[string][]objstore.Attr // since the requested time, or set aside
	former    map[string][]objstore.Attr // deleted since then, also the bad copies that a restore has replaced
	inodes    map[string][]objstore.Ino  // that have had the name
	isRenamed map[string]bool            // Dovecot has given this name to a file since the snapshot

	stems      map[objstore.Ino][]string // the names that a file has had
	setAside   map[objstore.Ino]string   // the paths
	texts      mailmerge.Digests
	deliveries map[objstore.Ino]string
}

func (c *Comparison) newTwins() *twins {
	t := &twins{
		Comparison: c, isEarlier: map[*mailmerge.Live]bool{}, isNamed: map[*mailmerge.Live]bool{},
		live: map[string][]*mailmerge.Live{}, deleted: map[string][]objstore.Attr{}, isRenamed: map[string]bool{},
		keptName: map[*mailmerge.Live]bool{}, setAside: map[objstore.Ino]string{}, former: map[string][]objstore.Attr{},
		inodes: map[string][]objstore.Ino{}, stems: map[objstore.Ino][]string{},
		texts: mailmerge.Digests{From: c.mount.Contents}, deliveries: map[objstore.Ino]string{},
	}
	t.files = slices.DeleteFunc(slices.Clone(c.live), func(l *mailmerge.Live) bool { return !l.Attr.IsRegular() || maildir.IsDboxFile(l.Path) })
	slices.SortFunc(t.files, func(a, b *mailmerge.Live) int { return cmp.Compare(a.Path, b.Path) })
	folders, replaced := map[string]bool{}, mailmerge.Replacements{}
	for _, l := range t.files {
		folders[l.Folder()] = true
		t.noteName(l.Path, l.Attr)
		replaced.Add(filepath.Base(l.Path), l.Attr)
		if mailmerge.IsDeliveryName(filepath.Base(l.Path)) {
			t.live[stemOf(l.Path)] = append(t.live[stemOf(l.Path)], l)
		}
	}
	for folder := range folders {
		t.noteSetAside(folder)
	}
	r := c.tree.snapshot.Rewind
	for _, e := range r.Trash {
		counts := mailmerge.IsDeliveryName(e.Name) && !r.Deleted(e.Ino, e.Name)
		if counts {
			t.former[stemOf(e.Name)] = append(t.former[stemOf(e.Name)], e.Attr)
		}
		if replaced.Has(mailmerge.File{Name: e.Name, Attr: e.Attr}) { // a script may have set its times
			continue
		}
		t.noteName(e.Name, e.Attr)
		if counts {
			t.deleted[stemOf(e.Name)] = append(t.deleted[stemOf(e.Name)], e.Attr)
		}
	}
	for _, p := range c.pairs {
		t.isEarlier[p.live], t.keptName[p.live] = true, stemOf(p.Name) == stemOf(p.live.Path)
		delete(t.isRenamed, stemOf(p.Name))
	}
	return t
}

// noteName also takes the files that had a name before a script replaced them. The present file is younger than its name.
func (t *twins) noteName(path string, a objstore.Attr) {
	stem := stemOf(path)
	t.inodes[stem], t.stems[a.Ino] = append(t.inodes[stem], a.Ino), append(t.stems[a.Ino], stem)
	if mailmerge.WasNamedLater(filepath.Base(path), a) {
		t.isRenamed[stem] = true
	}
}

// namesakesOf returns the live files and some deleted ones under a message's name, and under the names that hard links connect with it.
func (t *twins) namesakesOf(l *mailmerge.Live, among map[string][]objstore.Attr) (live []*mailmerge.Live, deleted []objstore.Attr) {
	var stems []string
	for _, ino := range t.inodes[stemOf(l.Path)] {
		stems = append(stems, t.stems[ino]...)
	}
	slices.Sort(stems)
	for _, stem := range slices.Compact(stems) {
		live, deleted = append(live, t.live[stem]...), append(deleted, among[stem]...)
	}
	return live, deleted
}

func (t *twins) noteSetAside(folder string) {
	for _, e := range t.tree.probe.List(folder) {
		if !strings.HasSuffix(e.Name, dboxfile.BrokenSuffix) {
			continue
		}
		path := filepath.Join(folder, e.Name)
		a := t.tree.probe.Stat(path)
		if !a.IsRegular() {
			continue
		}
		t.noteName(e.Name, a)
		if !t.tree.paths[path] {
			t.deleted[stemOf(e.Name)], t.setAside[a.Ino] = append(t.deleted[stemOf(e.Name)], a), path
		}
	}
}

func (t *twins) name(l *mailmerge.Live, reason string) {
	if !t.isNamed[l] {
		t.isNamed[l] = true
		t.tree.snapshot.Rewind.Report(Change{Action: Unverified, Path: l.Path, Error: reason})
	}
}

// checkTrash names a newer message of which the trash still has an older text, unless the account has that too.
func (t *twins) checkTrash(ctx context.Context, l *mailmerge.Live) error {
	if t.isEarlier[l] || !mailmerge.IsDeliveryName(filepath.Base(l.Path)) {
		return nil
	}
	live, deleted := t.namesakesOf(l, t.deleted)
	if len(deleted) == 0 {
		return nil
	}
	oldest := slices.MinFunc(deleted, func(a, b objstore.Attr) int { return cmp.Compare(a.Mtime, b.Mtime) })
	if slices.ContainsFunc(live, func(other *mailmerge.Live) bool { return other.Attr.Mtime <= oldest.Mtime }) {
		return nil
	} else if isLive, err := t.hasTextOf(ctx, oldest, live); isLive || err != nil {
		return err
	}
	if path := t.setAside[oldest.Ino]; path != "" {
		t.name(l, fmt.Sprintf("%q has another text of it, with an older time; compare the two", path))
	} else {
		t.name(l, "the trash has an older text of it; see 'pillarbox trash ls', and return it with 'pillarbox trash restore --to FOLDER'")
	}
	return nil
}

// of returns the files that a script may have copied to this one, or the reverse.
func (t *twins) of(ctx context.Context, l *mailmerge.Live) ([]*mailmerge.Live, error) {
	isRuledOut := func(other *mailmerge.Live) bool {
		return other.Attr.Ino == l.Attr.Ino || t.isEarlier[l] && t.isEarlier[other]
	}
	for _, other := range t.live[stemOf(l.Path)] {
		if isRuledOut(other) {
			continue
		} else if isVersion, err := t.isScriptsVersion(ctx, l, other); isVersion || err != nil {
			return []*mailmerge.Live{other}, err
		}
	}
	if !t.isRenamed[stemOf(l.Path)] {
		return nil, nil
	}
	others := slices.DeleteFunc(slices.Clone(t.files), func(other *mailmerge.Live) bool { return isRuledOut(other) || stemOf(other.Path) == stemOf(l.Path) })
	if err := t.readHeaders(ctx, append(others, l)); err != nil {
		return nil, err
	}
	delivery := t.deliveries[l.Attr.Ino]
	hasItsHeader := func(other *mailmerge.Live) bool { return delivery != "" && t.deliveries[other.Attr.Ino] == delivery }
	hasItsSizes := func(other *mailmerge.Live) bool { return statesItsSize(l) && sizesOf(other) == sizesOf(l) }
	for _, fits := range []func(other *mailmerge.Live) bool{ // the likeliest first
		func(other *mailmerge.Live) bool { return hasItsHeader(other) && hasItsSizes(other) },
		hasItsHeader,
		hasItsSizes,
		func(other *mailmerge.Live) bool { return delivery == "" && other.Attr.Size == l.Attr.Size },
	} {
		if slices.ContainsFunc(others, fits) {
			return slices.DeleteFunc(others, func(other *mailmerge.Live) bool { return !fits(other) }), nil
		}
	}
	return nil, nil
}

// isScriptsVersion takes two files of one delivery. A mail server's copy gains no extension, and keeps its text unless it is encrypted.
func (t *twins) isScriptsVersion(ctx context.Context, l, other *mailmerge.Live) (bool, error) {
	if mailmerge.Keys(filepath.Base(l.Path))[0] != mailmerge.Keys(filepath.Base(other.Path))[0] {
		return true, nil
	}
	return t.differ(ctx, l.Attr, other.Attr)
}

func (t *twins) differ(ctx context.Context, a, b objstore.Attr) (bool, error) {
	one, err := t.texts.Of(ctx, a)
	if err != nil {
		return false, err
	}
	other, err := t.texts.Of(ctx, b)
	return one.DiffersFrom(other), err
}

func (t *twins) readHeaders(ctx context.Context, files []*mailmerge.Live) (failed error) {
	var mu sync.Mutex
	unread := slices.DeleteFunc(slices.Clone(files), func(l *mailmerge.Live) bool { _, isRead := t.deliveries[l.Attr.Ino]; return isRead })
	mailmerge.InParallel(unread, func(l *mailmerge.Live) {
		delivery, err := t.deliveryOf(ctx, l)
		mu.Lock()
		defer mu.Unlock()
		t.deliveries[l.Attr.Ino], failed = delivery, cmp.Or(failed, err)
	})
	return failed
}
