package restore

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

const adviceChangedDbox = "'pillarbox rollback' repairs it; or delete the message, run 'doveadm purge' for an mdbox, and repeat the command"

// textSums has the checksums of the stored texts of each message, by doveadm.Row.IndexGUID.
type textSums map[string][]string

// add returns the contents of a file up to its first unreadable part.
func (s textSums) add(ctx context.Context, from mailmerge.Source, a objstore.Attr) (_ dboxfile.Contents, readable bool, _ error) {
	var scanner dboxfile.Scanner
	contents, err := scanner.Scan(int64(a.Size), func(offset int64, length int) ([]byte, error) {
		return from.Read(ctx, a.Ino, uint64(offset), uint64(length))
	})
	for _, r := range contents.Records {
		sum, failed := r.Sum()
		if failed != nil {
			err = failed
			continue
		}
		guid := doveadm.Row{GUID: r.GUID()}.IndexGUID()
		s[guid] = append(s[guid], sum)
	}
	if mailmerge.IsDamaged(err) || objstore.Gone(err) {
		return contents, false, nil
	}
	return contents, true, err
}

// textCheck verifies the messages that a live dbox lists under the GUIDs of the snapshot. The format has no checksum,
// so it compares the texts in all files whose ctime has changed.
type textCheck struct {
	*dboxMerge
	unchanged    map[string]bool // the snapshot's files, by path
	earlier, now textSums        // of the other files
}

// checkTexts must precede any command that reads the live mail. Dovecot would salvage a file with a damaged structure
// and rebuild its indexes, also in a dry run.
func (d *dboxMerge) checkTexts(ctx context.Context) (*textCheck, error) {
	c := &textCheck{dboxMerge: d, unchanged: map[string]bool{}, earlier: textSums{}, now: textSums{}}
	if d.gone {
		return c, nil
	}
	return c, c.readLive(ctx)
}

// changed returns the selected messages that the live box has only with another or an unreadable text.
func (c *textCheck) changed(ctx context.Context, old, live []doveadm.Row, missing map[string][]doveadm.Row) ([]messagePair, error) {
	present := c.presentOf(old, live, missing)
	if err := c.readEarlier(ctx, present); err != nil {
		return nil, fmt.Errorf("read the earlier mail of %q: %w", c.box.Path, err)
	}
	return c.differentForDovecot(ctx, slices.DeleteFunc(present, func(p messagePair) bool {
		was, is := c.earlier[p.old.IndexGUID()], c.now[p.old.IndexGUID()]
		return len(was) == 0 || slices.ContainsFunc(is, func(sum string) bool { return slices.Contains(was, sum) })
	}))
}

// presentOf pairs each selected message that is not missing with a live one of its GUID.
func (d *dboxMerge) presentOf(old, live []doveadm.Row, missing map[string][]doveadm.Row) (present []messagePair) {
	byGUID, isMissing := map[string]doveadm.Row{}, map[doveadm.Row]bool{}
	for _, m := range live {
		byGUID[m.IndexGUID()] = m
	}
	for _, messages := range missing {
		for _, m := range messages {
			isMissing[placeOf(m)] = true
		}
	}
	for _, m := range old {
		if !isMissing[placeOf(m)] && mountpoint.Within(d.pathOf(m.Folder), d.selected) {
			present = append(present, messagePair{m, byGUID[m.IndexGUID()]})
		}
	}
	return present
}

// readLive also reads the unchanged files if the store may have damage.
func (c *textCheck) readLive(ctx context.Context) error {
	earlier := map[objstore.Ino][]*merge.File{}
	for _, f := range c.box.Files {
		earlier[f.Ino] = append(earlier[f.Ino], f)
	}
	places := map[string][]doveadm.Place{} // of the used messages, by file name; the files have all that are listed now
	if c.box.Format == "mdbox" {
		mapped, err := c.live.MdboxMap(ctx, filepath.Join(c.box.Path, maildir.MdboxStorage))
		if err != nil {
			return err
		}
		for _, p := range mapped.Places {
			if name := fmt.Sprint(maildir.MdboxPrefix, p.File); p.IsUsed() {
				places[name] = append(places[name], p)
			}
		}
	}
	return mailmerge.Walk(ctx, c.Mount.Store, c.box.Path, func(path string, e objstore.DirEntry) error {
		if e.Type != objstore.ModeRegular || !maildir.IsDboxFile(path) {
			return nil
		}
		a, err := c.Mount.Store.Stat(ctx, path)
		if err != nil || a == nil {
			return err
		}
		links := earlier[a.Ino]
		unchanged := len(links) > 0 && links[0].Attr.Ctime == a.Ctime && mailmerge.LooksAlike(links[0].Attr, *a)
		if !unchanged || c.snapshot.Suspect {
			contents, readable, err := c.now.add(ctx, c.Mount.Contents, *a)
			if err != nil {
				return fmt.Errorf("read %q: %w", path, err)
			} else if readable && !unchanged && !isSound(path, contents, places[e.Name]) {
				return fmt.Errorf("%q is damaged; 'pillarbox rollback' repairs it; or move it out of the account, run 'doveadm force-resync', and repeat the command", path)
			}
			unchanged = unchanged && readable
		}
		for _, f := range links {
			c.unchanged[f.Path()] = unchanged
		}
		return nil
	})
}

// isSound ignores the parts of an mdbox file that no folder uses, because a delivery may be writing them.
func isSound(path string, contents dboxfile.Contents, places []doveadm.Place) bool {
	if maildir.IsMessagePath(path) {
		return contents.IsIntact() && len(contents.Records) == 1
	}
	sizes := map[int64]int64{}
	for _, r := range contents.Records {
		sizes[r.Offset] = r.Size
	}
	return !slices.ContainsFunc(places, func(p doveadm.Place) bool { return contents.First == 0 || sizes[p.Offset] != p.Size })
}

// readEarlier reads the snapshot's files that have some of the messages, and differ from the live ones.
func (c *textCheck) readEarlier(ctx context.Context, present []messagePair) error {
	needed := map[string]bool{}
	for _, p := range present {
		needed[c.fileOf[placeOf(p.old)]] = true
	}
	files := slices.DeleteFunc(slices.Clone(c.box.Files), func(f *merge.File) bool {
		return c.unchanged[f.Path()] || c.fileOf != nil && !needed[f.Path()]
	})
	if len(files) == 0 || len(present) == 0 {
		return nil
	}
	return c.from.spooled(ctx, c.box.Top.Volume(), func(fetch func(context.Context, []objstore.Ino) error) error {
		for _, batch := range mailmerge.Batches(files, func(f *merge.File) uint64 { return f.Attr.Size }) {
			var inos []objstore.Ino
			for _, f := range batch {
				inos = append(inos, f.Ino)
			}
			if err := fetch(ctx, inos); err != nil {
				return err
			}
			for _, f := range batch {
				if _, _, err := c.earlier.add(ctx, direct.Source{FS: c.from.fs}, f.Attr); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// differentForDovecot leaves out the messages that Dovecot has only compressed or encrypted anew, as in an import.
// Each takes two processes, so it asks no more once maxUnreadable texts in a row have differed.
func (c *textCheck) differentForDovecot(ctx context.Context, pairs []messagePair) (different []messagePair, _ error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	byFolder := map[string][]doveadm.Row{}
	for _, p := range pairs {
		byFolder[p.old.Folder] = append(byFolder[p.old.Folder], p.old)
	}
	if err := c.stageMail(ctx, byFolder); err != nil {
		return nil, err
	}
	source, err := c.live.AsImportSource(ctx, c.box.Format, c.dir)
	if err != nil {
		return nil, c.byHand(fmt.Errorf("read its copy with the user's settings: %w", err))
	}
	inARow := 0
	for i, p := range pairs {
		if inARow == maxUnreadable {
			return append(different, pairs[i:]...), nil
		}
		was, wasErr := source.TextSum(ctx, p.old)
		is, isErr := c.live.TextSum(ctx, p.live)
		justDeleted := isErr == nil && is == ""
		isSame := wasErr == nil && isErr == nil && was == is
		if isSame || justDeleted {
			inARow = 0
		} else {
			different, inARow = append(different, p), inARow+1
		}
	}
	return different, context.Cause(ctx)
}

// reportChanged fails the messages that a textCheck has found. An import would give their GUIDs a second
// text, and the next rebuild of the indexes would show either one for both.
func (d *dboxMerge) reportChanged(changed []messagePair) {
	for _, p := range changed {
		d.report.fail(d.pathOf(p.live.Folder), fmt.Errorf("the message with UID %s is unreadable, or has another text than in the backup; %s", p.live.UID, adviceChangedDbox))
	}
}
