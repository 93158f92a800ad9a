package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// Comparison describes the Maildir messages that a snapshot has at or below a path.
type Comparison struct {
	Path      string         // as the directories spell it
	Present   int            // in the same folder of the live account
	Rewritten []string       // the live paths of those of Present that are mailmerge.Rewritten
	Bad       int            // the missing messages that have a changed or unreadable copy
	Moved     map[string]int // by their live folder
	Dboxes    []Dbox         // not compared

	mount     *merge.Mount
	tree      *tree
	comparer  *mailmerge.Comparer
	missing   []*merge.File
	live      []*mailmerge.Live
	pairs     []pair // the messages that are not missing
	inboxOnly bool
	inTrash   bool // the IMAP folder Trash has some of the missing messages
}

// Missing counts the messages that the live account lacks.
func (c *Comparison) Missing() int { return len(c.missing) }

// Messages counts all messages.
func (c *Comparison) Messages() int {
	n := c.Present + c.Missing()
	for _, moved := range c.Moved {
		n += moved
	}
	return n
}

// mayHoldOtherMail reports whether a file that is no message may have mail in another format.
func mayHoldOtherMail(f *merge.File) bool {
	const serverFiles = maildir.Metadata | maildir.DovecotLike | maildir.Disposable | maildir.Attachment
	if isMessageOrKeywords(f) || IsSetting(f.Name) || maildir.HasRole(f.Name, serverFiles) {
		return false
	}
	return f.Attr.IsRegular() && f.Attr.Size > 0 && f.Name[0] != '.'
}

func isMessageOrKeywords(f *merge.File) bool {
	return f.IsMessage() || filepath.Base(f.Dir.Path) == maildir.CourierKeywords
}

// HasOtherFormat reports whether the path has files that may hold mail, in an account without Maildir or dbox.
func (c *Comparison) HasOtherFormat() bool {
	return c.tree.maildirs+len(c.tree.dboxes) == 0 && slices.ContainsFunc(c.tree.Files, func(f *merge.File) bool { return c.selects(f) && mayHoldOtherMail(f) })
}

// ChangedOtherFiles counts the files that may hold mail in another format, and are missing or have another size or mtime.
func (c *Comparison) ChangedOtherFiles() (n int, _ error) {
	for _, f := range c.tree.Files {
		if c.selects(f) && mayHoldOtherMail(f) && !mailmerge.LooksAlike(c.tree.probe.Stat(f.Path()), f.Attr) {
			n++
		}
	}
	return n, c.tree.probe.Err()
}

// Whole returns the size of the whole account, and the paths of its files that hold mail.
func (c *Comparison) Whole() (size quota.Amount, mail []string) {
	for _, amount := range c.tree.amounts {
		size.Add(amount)
	}
	for _, f := range c.tree.mail {
		mail = append(mail, f.Path())
	}
	return size, mail
}

// DamagedMail reads the mail of the whole account, and returns the paths of the files that lack data or are too deep.
func (c *Comparison) DamagedMail(ctx context.Context) (damaged []string, _ error) {
	s := c.tree.snapshot
	if err := s.Prefetch(ctx, bodiesOf(&merge.Tree{Files: c.tree.mail})); err != nil {
		return nil, err
	}
	for _, f := range c.tree.mail {
		err := f.Offer().EachRun(ctx, func([]byte, uint64) error { return nil })
		if _, lacks := s.damaged.Load(f.Ino); lacks {
			damaged = append(damaged, f.Path())
		} else if err != nil {
			return nil, err
		}
	}
	for _, f := range c.tree.tooDeep {
		damaged = append(damaged, f.Path())
	}
	return damaged, nil
}

// ErrNotInSnapshot means that a snapshot lacks the path under any spelling.
var ErrNotInSnapshot = fmt.Errorf("it did not exist at that time: %w", objstore.NotFound)

// Compare finds the messages of a snapshot that the live account lacks, or has only a bad copy of.
func (s *Snapshot) Compare(ctx context.Context, m *merge.Mount) (*Comparison, error) {
	t, err := s.readTree(ctx, m)
	if err != nil {
		return nil, err
	}
	c := &Comparison{mount: m, tree: t, Moved: map[string]int{}}
	if !c.locate(m.Path) {
		return nil, ErrNotInSnapshot
	}
	c.Dboxes = slices.DeleteFunc(slices.Clone(t.dboxes), func(b Dbox) bool {
		return !mountpoint.Within(b.Path, c.Path) && !mountpoint.Within(c.Path, b.Path)
	})
	c.comparer = mailmerge.NewComparer(s, m.Contents)
	c.comparer.Quick, c.comparer.Suspect = s.Quick, s.Suspect
	c.comparer.OffersOriginals = s.Rewind != nil
	live, err := mailmerge.ListAccount(ctx, m.Store, s.Path)
	if err != nil {
		return nil, err
	}
	return c, c.findMissing(ctx, live.Messages)
}

func (c *Comparison) findMissing(ctx context.Context, live []*mailmerge.Live) error {
	files := slices.DeleteFunc(slices.Clone(c.tree.Files), func(f *merge.File) bool { return !f.IsMessage() || !c.selects(f) })
	inventory := mailmerge.NewInventory(c.comparer, c.tree.Top.Path, merge.OffersOf(c.tree.Files), live)
	rewind := c.tree.snapshot.Rewind
	c.live, inventory.TrashCounts = live, rewind != nil
	findings, err := inventory.FindAll(ctx, merge.OffersOf(files))
	if err != nil {
		return err
	}
	for i, f := range files {
		found, err := findings[i], findings[i].Err
		if err == nil && found.Copy != nil && found.Bad() == nil {
			c.pairs = append(c.pairs, pair{f, found.Copy})
		}
		switch bad := found.Bad(); {
		case bad != nil && err == nil:
			f.Bad, c.missing = bad, append(c.missing, f)
			c.Bad++
		case found.Copy == nil && rewind != nil && rewind.Deleted(f.Ino, f.Name):
		case found.Copy == nil || err != nil:
			f.CompareErr, c.missing, c.inTrash = cmp.Or(err, found.Doubt), append(c.missing, f), c.inTrash || found.InTrash
		case found.State == mailmerge.Rewritten:
			c.Rewritten = append(c.Rewritten, found.Copy.Path)
			c.Present++
		case found.Copy.Folder() == f.Folder().Path:
			c.Present++
		default:
			c.Moved[found.Copy.Folder()]++
		}
	}
	return nil
}

// locate sets the path, whose end may be a folder's name as an IMAP client shows it.
func (c *Comparison) locate(path string) bool {
	if c.Path = c.tree.Top.Path; mountpoint.Within(c.Path, path) {
		return true
	}
	has := func(dir, name string) bool { return c.tree.paths[c.tree.presentPath(filepath.Join(dir, name))] }
	for _, c.Path = range merge.Spellings(path, has) {
		if has(c.Path, ".") || slices.ContainsFunc(c.tree.Dirs, func(d *merge.Dir) bool { return d.InLostSubfolder(c.Path) }) {
			c.Path = c.tree.presentPath(c.Path)
			return true
		}
		if earlier := c.tree.earlier[c.Path]; earlier != "" {
			c.Path = earlier
			return true
		}
	}
	c.Path, c.inboxOnly = filepath.Dir(path), true
	return merge.NamesInbox(path) && has(c.Path, "cur")
}

func (c *Comparison) selects(f *merge.File) bool {
	if c.inboxOnly {
		return f.IsMessage() && f.Dir.Parent.Path == c.Path
	}
	return f.Within(c.Path)
}

// CheckWhole checks the restore of the whole account.
func (c *Comparison) CheckWhole(ctx context.Context, s *merge.Sequence) error {
	var locations []doveadm.Location
	for path := range c.tree.paths {
		if top, found := strings.CutSuffix(path, "/"+maildir.DboxInbox); found {
			locations = append(locations, doveadm.Location{Path: top, Dbox: true})
		} else if top, found := strings.CutSuffix(path, "/cur"); found && mailmerge.IsMaildirName(top) {
			locations = append(locations, doveadm.Location{Path: top})
		}
	}
	return s.CheckNewAccount(ctx, &c.tree.Tree, c.tree.owner.from, locations, c.tree.mail)
}
