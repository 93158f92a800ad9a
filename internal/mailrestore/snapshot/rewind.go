package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// Rewind has the state of one account's rollback. A merge only adds; a rollback also reverts.
type Rewind struct {
	Since    time.Time                       // that of the snapshot
	Deleted  func(objstore.Ino, string) bool // reports whether a message, by inode and name, was gone at the requested time
	Trash    []objstore.TrashEntry           // the account's deletions since the snapshot, as they were before any returned; oldest first
	Returned map[string]objstore.Ino         // the inodes that the files from the trash have had, by their new paths
	Report   func(Change)
	// KeepOwners takes the present owner of the account for the right one.
	KeepOwners bool
	Reader     *objstore.Attr // has the user and the group with which Dovecot reads the mail; nil if that is unknown
	Format     string         // that Dovecot has for the account; "" if that is unknown
	Scripts    []string       // the paths that Dovecot has for the user's Sieve scripts

	Owner   OwnerChange // RevertOwners sets it
	Mdboxes []string    // their paths; Prepare sets them

	// Displaced are the earlier texts of sdbox messages whose names other files have taken. RepairSdbox adds them.
	Displaced []*merge.File
	// RepairedNewer has the paths of the newer sdbox messages that RepairSdbox has put back.
	RepairedNewer []string

	settled bool                  // the folders have their earlier names, as far as possible
	judged  map[objstore.Ino]bool // the files that RepairSdbox has seen
	changed bool                  // it has changed one
}

// Action is the kind of a Change.
type Action string

// The actions.
const (
	Renamed     Action = "renamed"     // a folder
	Moved       Action = "moved"       // a message
	Flagged     Action = "flagged"     // a message
	Untagged    Action = "untagged"    // a message that lacks an earlier keyword, because the snapshot has no name for it
	Repaired    Action = "repaired"    // a damaged or missing file
	Reverted    Action = "reverted"    // a setting
	Owned       Action = "owned"       // the owner or the mode of a file, or of a directory and some of its contents
	Removed     Action = "removed"     // a setting, or a script's copy of a message
	Kept        Action = "kept"        // a message that has arrived since
	Overwritten Action = "overwritten" // the same, and its text is lost
	Doubtful    Action = "doubtful"    // a damaged or missing mdbox file that may have had such messages
	Left        Action = "left"        // a changed or deleted file that is neither mail nor a setting
	Shared      Action = "shared"      // another account's folder that the user may change
	Unverified  Action = "unverified"  // it stays, but may be wrong; Error has the reason
	Failed      Action = "failed"
)

// Change is a step of a rollback, or a message that it leaves alone.
type Change struct {
	Action Action `json:"action"`
	Path   string `json:"path"`           // of the folder, for dbox
	UID    string `json:"uid,omitempty"`  // for dbox
	GUID   string `json:"guid,omitempty"` // for a dbox message that has no UID yet
	To     string `json:"to,omitempty"`
	Error  string `json:"error,omitempty"`

	// These are for Kept.
	Returned bool `json:"returned,omitempty"` // it was deleted
	NewPath  bool `json:"new_path,omitempty"` // in a dry run: it has another path now
}

func (r *Rewind) report(c Change, err error) {
	if err != nil {
		c.Action, c.Error = Failed, err.Error()
	}
	r.Report(c)
}

// ErrOtherFormat refuses the rollback of an account without folders that it understands.
var ErrOtherFormat = errors.New("a rollback needs Maildir, mdbox or sdbox; restore a copy of the account with 'pillarbox restore --account --to', and put its files in place")

// CheckRewind refuses an account that a rollback does not understand, and returns the dboxes of any other. It changes nothing.
func (s *Snapshot) CheckRewind(ctx context.Context, m *merge.Mount) ([]Dbox, error) {
	t, err := s.readTree(ctx, m)
	if err != nil {
		return nil, err
	}
	mayBeMail := func(f *merge.File) bool { return !t.isSetting(f.Path()) && f.Attr.Size > 0 }
	if t.maildirs+len(t.dboxes) == 0 && slices.ContainsFunc(t.Files, mayBeMail) {
		return nil, ErrOtherFormat
	}
	for _, path := range slices.Sorted(maps.Keys(t.renamed)) {
		if err := t.checkStillDir(path); err != nil {
			return nil, err
		}
	}
	return t.dboxes, cmp.Or(t.checkFormat(), t.checkDboxPlaces())
}

// Prepare repairs files before Dovecot can drop or double them, and gives Maildir folders their earlier names where those are free. It precedes Compare.
func (s *Snapshot) Prepare(ctx context.Context, m *merge.Mount) error {
	t, err := s.readTree(ctx, m)
	if err != nil {
		return err
	}
	for _, box := range t.dboxes {
		if box.Format == "mdbox" {
			s.Rewind.Mdboxes = append(s.Rewind.Mdboxes, box.Path)
		}
	}
	c := &Comparison{tree: t, mount: m}
	if _, err := c.RepairSdbox(ctx); err != nil {
		return err
	} else if err := c.dropScriptCopies(ctx); err != nil {
		return err
	}
	for _, old := range slices.Backward(slices.Sorted(maps.Keys(t.renamed))) { // subfolders first
		now := t.renamed[old]
		isFree := !t.probe.Exists(old, ".") && t.probe.Exists(filepath.Dir(old), ".")
		if err := t.probe.Err(); err != nil {
			return err
		} else if isFree { // otherwise its messages move one by one
			s.Rewind.report(Change{Action: Renamed, Path: now, To: old}, c.moveFile(ctx, now, old))
		}
	}
	s.Rewind.settled = true
	return nil
}

// checkDboxPlaces refuses a dbox whose directories have moved, because their newer mail would stay there.
func (t *tree) checkDboxPlaces() error {
	for _, box := range t.dboxes {
		for now, old := range t.earlier {
			isPart := filepath.Dir(old) == box.Path && slices.Contains([]string{maildir.DboxFolders, maildir.MdboxStorage}, filepath.Base(old))
			if !isPart {
				continue
			} else if filepath.Base(now) == filepath.Base(old) {
				now, old = filepath.Dir(now), box.Path
			}
			return fmt.Errorf("%q was moved to %q; move it back, and repeat the command; if Dovecot has created it again, "+
				"see docs/guides/restore.md#merge-two-versions-of-a-dbox", old, now)
		}
	}
	return nil
}

// followsRename is mailmerge.FollowsRename for a rollback, which also takes a folder back out of Trash.
func (r *Rewind) followsRename(live *merge.Probe, now string) bool {
	return !r.settled && live.Exists(now, "cur") && !maildir.IsDeletedFolder(filepath.Base(now))
}

func syncDirs(ctx context.Context, m *merge.Mount, dirs ...string) (err error) {
	for _, dir := range slices.Compact(slices.Sorted(slices.Values(dirs))) {
		if failed := mailmerge.SyncDir(ctx, m.Store, dir); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// pair is a message of the snapshot, and the live one that stands for it.
type pair struct {
	*merge.File
	live *mailmerge.Live
}

// earlierFlags returns the flags in the snapshot, and whether those are all. A letter without a name counts only
// if the message still has it in the same folder. It may stand for another keyword otherwise.
func (p pair) earlierFlags(names maildir.Keywords) (flags string, isWhole bool) {
	earlier := mailmerge.ParseName(p.Name)
	usable := earlier.WithoutUnnamed(names).Flags
	if p.live.Folder() == p.Folder().Path {
		usable += mailmerge.ParseName(filepath.Base(p.live.Path)).Flags
	}
	flags = strings.Map(func(flag rune) rune {
		if !strings.ContainsRune(usable, flag) {
			return -1
		}
		return flag
	}, earlier.Flags)
	return flags, flags == earlier.Flags
}

// RevertMessages gives the live messages their earlier folders and flags. The folders must exist.
func (c *Comparison) RevertMessages(ctx context.Context) error {
	byFolder := map[*merge.Dir][]pair{}
	for _, p := range c.pairs {
		byFolder[p.Folder()] = append(byFolder[p.Folder()], p)
	}
	for _, dir := range slices.SortedFunc(maps.Keys(byFolder), func(a, b *merge.Dir) int { return cmp.Compare(a.Path, b.Path) }) {
		if err := c.revertFolder(ctx, dir, byFolder[dir]); err != nil {
			return fmt.Errorf("%q: %w", dir.Path, err)
		}
	}
	return context.Cause(ctx)
}

func (c *Comparison) revertFolder(ctx context.Context, dir *merge.Dir, pairs []pair) (err error) {
	r := c.tree.snapshot.Rewind
	folder := mailmerge.NewFolder(c.mount.Store, dir.Path, false)
	var keywords maildir.Keywords
	if len(dir.Keywords) > 0 {
		if keywords, err = dir.Keywords[0].Offer().Keywords(ctx); err != nil {
			return err
		}
	}
	var flagged, moved []*mailmerge.Message
	changes, dirs := map[*mailmerge.Message]Change{}, []string{filepath.Join(dir.Path, "cur")}
	for _, p := range pairs {
		name := mailmerge.ParseName(filepath.Base(p.live.Path))
		earlier, isWhole := p.earlierFlags(keywords)
		if !isWhole {
			r.Report(Change{Action: Untagged, Path: p.live.Path})
		}
		flags, err := folder.TranslateKeywords(ctx, earlier, keywords)
		stays := p.live.Folder() == dir.Path
		sameFlags := slices.Equal(slices.Sorted(slices.Values([]byte(name.Flags))), []byte(flags)) && !name.GainedSuffix(mailmerge.ParseName(p.Name))
		if err == nil && stays && sameFlags {
			continue
		}
		m := &mailmerge.Message{File: mailmerge.File{Name: name.Unique + maildir.FlagsMark + flags}, Part: "cur", Err: err}
		target := filepath.Join(dir.Path, m.Part, m.Name)
		m.Move = func(ctx context.Context) error {
			err := c.move(ctx, p.live, target)
			if err == nil {
				p.live.Path = target
			}
			return err
		}
		if dirs = append(dirs, filepath.Dir(p.live.Path)); stays {
			flagged, changes[m] = append(flagged, m), Change{Action: Flagged, Path: p.live.Path, To: target}
		} else {
			moved, changes[m] = append(moved, m), Change{Action: Moved, Path: p.live.Path, To: target}
		}
	}
	if len(changes) > 0 {
		mailmerge.InParallel(flagged, func(m *mailmerge.Message) {
			if m.Err = cmp.Or(m.Err, context.Cause(ctx)); m.Err == nil { // it keeps its UID
				m.Err = m.Move(ctx)
			}
		})
		for _, batch := range mailmerge.Batches(moved, func(*mailmerge.Message) uint64 { return 0 }) {
			folder.Add(ctx, slices.DeleteFunc(slices.Clone(batch), func(m *mailmerge.Message) bool { return m.Err != nil }))
		}
		err = syncDirs(ctx, c.mount, dirs...)
	}
	for _, m := range slices.Concat(flagged, moved) {
		if ctx.Err() == nil || m.Err == nil {
			r.report(changes[m], m.Err)
		}
	}
	return err
}

// move renames a message, under whichever flags it has by now.
func (c *Comparison) move(ctx context.Context, l *mailmerge.Live, to string) error {
	err := c.mount.Store.Move(ctx, l.Path, to)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	namesakes, err := mailmerge.NewFolder(c.mount.Store, l.Folder(), false).Namesakes(ctx, filepath.Base(l.Path))
	for _, now := range namesakes {
		if now.Path == to {
			return nil
		} else if now.Attr.Ino == l.Attr.Ino {
			return c.mount.Store.Move(ctx, now.Path, to)
		}
	}
	return cmp.Or(err, errors.New("the user has just moved or deleted it; repeat the command"))
}

// ReportArrivals lists the Maildir messages that the snapshot lacks.
func (c *Comparison) ReportArrivals(ctx context.Context) error {
	r, known := c.tree.snapshot.Rewind, map[*mailmerge.Live]bool{}
	for _, p := range c.pairs {
		known[p.live] = true
	}
	for _, f := range c.missing {
		known[f.Bad] = true
	}
	movedAside := c.movedAside()
	for _, l := range c.live {
		isOlder := known[l] && !slices.Contains(c.Rewritten, l.Path)
		if isOlder || maildir.IsDboxFile(l.Path) {
			continue
		}
		change, err := c.judgeText(ctx, l, movedAside[mailmerge.Keys(filepath.Base(l.Path))[0]])
		if err != nil {
			return err
		} else if known[l] && change.Action == Kept {
			continue
		}
		if name := mailmerge.ParseName(filepath.Base(l.Path)); change.Action == Kept && name.GainedSuffix(mailmerge.Name{}) { // Dovecot takes its letters for flags
			change.Path = filepath.Join(filepath.Dir(l.Path), name.FlagsOf(name).String())
			if err = c.moveFile(ctx, l.Path, change.Path); err == nil {
				l.Path = change.Path
			}
		}
		r.report(change, err)
	}
	return context.Cause(ctx)
}

// movedAside returns the messages that a program has moved out of their folders, as to tmp, and deleted there. The keys are those of mailmerge.Keys.
func (c *Comparison) movedAside() map[string]objstore.Attr {
	files := map[string]objstore.Attr{}
	for _, e := range slices.Backward(c.tree.snapshot.Rewind.Trash) {
		dir := c.tree.live[e.Parent]
		isElsewhere := dir != nil && !maildir.IsMessagePart(filepath.Base(dir.Path))
		if isElsewhere && mailmerge.IsDeliveryName(e.Name) && !strings.HasSuffix(e.Name, dboxfile.BrokenSuffix) {
			files[mailmerge.Keys(e.Name)[0]] = e.Attr
		}
	}
	return files
}

// judgeText asks the store whether a message still has the text with which it arrived. Namesake is from movedAside, or zero.
func (c *Comparison) judgeText(ctx context.Context, l *mailmerge.Live, namesake objstore.Attr) (Change, error) {
	texts, err := c.mount.EarlierTexts(ctx, l.Attr.Ino, c.tree.snapshot.Rewind.Since)
	if namesake.Ino != 0 && namesake.Ino < l.Attr.Ino {
		texts.Copies = slices.Insert(texts.Copies, 0, namesake)
	}
	switch {
	case texts.Lost:
		return Change{Action: Overwritten, Path: l.Path}, err
	case len(texts.Copies) == 0:
		return Change{Action: Kept, Path: l.Path}, err
	}
	equal, _, err := mailmerge.NewComparer(c.mount.Contents, c.mount.Contents).Equal(ctx, texts.Copies[0], l)
	if equal {
		return Change{Action: Kept, Path: l.Path}, err
	}
	return Change{Action: Unverified, Path: l.Path, Error: "a program has changed or replaced it; 'pillarbox trash ls' lists its earlier text"}, err
}

// Has reports whether the snapshot has an inode.
func (c *Comparison) Has(ino objstore.Ino) bool {
	_, found := c.tree.amounts[ino]
	return found
}
