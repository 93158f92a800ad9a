package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/mailmerge"
)

// RestoreOptions configure a restore.
type RestoreOptions struct {
	Period
	To               Folder    // the zero value restores each file to its own directory
	KeepDeleted      bool      // keep the Maildir flag T, which an IMAP expunge leaves behind
	Shallow          bool      // restore only the files whose Item.Folder is the path, without subfolders
	AllFiles         bool      // also restore the files of a live account that are not mail
	SameOwner        bool      // an account that was created again belongs to the same person
	WithoutFlags     bool      // accept that messages return without flags or keywords of which no record is left
	ForRollback      bool      // leave replaced dbox files and edited copies, and treat the IMAP folder Trash like any other
	Except           []string  // directories whose entries stay in the trash
	OverwrittenSince time.Time // if set, it replaces the Period for the earlier texts of overwritten mail
	DryRun           bool
	Only             func(*File) bool        // unless nil, it selects among the files, and no directory returns by itself
	Headers          bool                    // a restored Item gets its sender and subject
	DovecotConf      string                  // "" for the default configuration
	Locks            []*os.File              // stay open in doveadm, which may outlive the command
	Progress         func(done, total int64) // files, of the accounts reached so far
	Waiting          func(account string)    // another restore has locked the account; may be nil
}

// Words returns the options that decide which mail goes where, for the audit log.
func (o RestoreOptions) Words() (words []string) {
	for word, set := range map[string]bool{
		"--to=" + cmp.Or(o.To.imap, o.To.path): o.To.IsSet(), "--keep-folders": o.To.tree, "--keep-deleted": o.KeepDeleted,
		"--all-files": o.AllFiles, "--same-owner": o.SameOwner, "subfolders=no": o.Shallow, "--without-flags": o.WithoutFlags,
	} {
		if set {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return words
}

const noteListedTwice = "the trash has several versions of %q; the restore returns a message once, but this list has it twice if it was moved or renamed between them"

// Restored is the outcome of a restore. Each Item has the path that it was restored to.
type Restored struct {
	Restored []Item `json:"restored"`
	Existing []Item `json:"existing"` // left in the trash, because the name is taken
	Failed   []Item `json:"failed"`   // left in the trash, unless only Dovecot cannot read them
	Other    []Item `json:"other"`    // left in the trash, because they are not mail

	Directories int      `json:"directories"`     // created
	Confirmed   int      `json:"confirmed"`       // those of Restored that Dovecot has read
	Notes       []string `json:"notes,omitempty"` // what the admin still has to know or do
}

// CountLostFlags counts the items with LostFlags.
func CountLostFlags(items []Item) (n int) {
	for _, it := range items {
		if it.LostFlags {
			n++
		}
	}
	return n
}

// Restore is the state of one command, across its plans.
type Restore struct {
	*Mount
	RestoreOptions
	Sequence *Sequence
	Live     *Probe // of the current account
	Result   Restored
	Total    int64
	ready    map[*Dir]error      // directories that exist, or why not
	claimed  map[placedName]bool // other files, and in a dry run also messages and directories
	nested   map[string]bool     // by path; see nestsFolders
	previous *Dir                // the top of the last tree that RestoreTree has planned

	owner     mailmerge.Owner            // of the current volume, if it is removed
	ToOwner   bool                       // its mail returns to the person that it belonged to
	Comparer  *mailmerge.Comparer        // for its messages
	returning map[string]mailmerge.Owner // the removed accounts that a dry run would have created, by path

	named      map[string]bool // the paths of the accounts reached so far
	Refused    map[string]bool // those that a check has stopped
	leftClosed []string        // see ReportLeftClosed
}

// NewRestore begins a restore of the mount's path.
func (m *Mount) NewRestore(ctx context.Context, seq *Sequence, opt RestoreOptions) (*Restore, error) {
	return &Restore{
		Mount: m, RestoreOptions: opt, Sequence: seq, Live: m.NewProbe(ctx), Result: Restored{Restored: []Item{}, Existing: []Item{}, Failed: []Item{}, Other: []Item{}},
		ready: map[*Dir]error{}, nested: map[string]bool{}, named: map[string]bool{}, Refused: map[string]bool{},
		claimed: map[placedName]bool{}, returning: map[string]mailmerge.Owner{},
	}, opt.To.check(ctx, m)
}

// Note adds a text for the admin, once.
func (r *Restore) Note(text string) { r.Sequence.Note(text) }

// Fail reports the failure of a path, once.
func (r *Restore) Fail(dir string, cause error) {
	failure := Item{Folder: dir, Path: dir, Error: cause.Error(), Cause: cause}
	if !slices.ContainsFunc(r.Result.Failed, func(it Item) bool { return it.Path == dir && it.Error == failure.Error }) { // INBOX takes two passes
		r.Result.Failed = append(r.Result.Failed, failure)
	}
}

// Refuse fails an account, and keeps earlier ones from taking its path. It returns an error only after an interruption.
func (r *Restore) Refuse(ctx context.Context, t *Tree, cause error) error {
	r.Refused[t.Top.Path] = true
	r.Fail(t.Top.Path, cause)
	return context.Cause(ctx)
}

// RestoreTree checks whose account a tree is, and returns the selected files and directories. The caller holds the
// account's lock, unless create asks for a missing account to be created and then locked.
func (r *Restore) RestoreTree(ctx context.Context, o Origin, t *Tree, files []*File, dirs []*Dir, create bool) error {
	top := t.Top
	top.Replaced = top.Removed() && r.Live.isOpen(top.Path) && !r.Store.IsUnfinished(top.Path, top.Attr)
	doubt, err := r.checkOwner(ctx, top)
	if err != nil {
		return r.Refuse(ctx, t, err)
	}
	// The deletion has changed each entry's ctime, so every namesake is read, even if health lists no damage.
	r.ToOwner, r.Comparer = doubt == nil, mailmerge.NewComparer(t.From, r.Contents)
	r.Comparer.SparesOlderFiles = r.ForRollback
	hasReturned := r.previous != nil && r.previous.Path == top.Path && r.previous.Removed() && !r.previous.Replaced
	followsNewer := r.named[top.Path] && r.previous.Attr.Ino != top.Attr.Ino
	r.named[top.Path], r.previous = true, top
	p, err := r.NewPlan(ctx, o, t, files, dirs)
	if err != nil {
		return r.Refuse(ctx, t, err)
	}
	if hasReturned && slices.ContainsFunc(p.jobs, func(j *job) bool { return errors.Is(j.err, errDboxConflict) }) {
		return r.Refuse(ctx, t, fmt.Errorf("the account returns as of its last removal; the dbox of its removal at %s stays in the trash, because it has the same file names; "+
			"restore it from a backup, or move the account aside and repeat the command; "+seeDboxMerge,
			time.Unix(0, top.Deleted).Format(time.DateTime)))
	}
	if r.DryRun && followsNewer && r.To.KeepsFolders() && len(p.mail()) > 0 {
		r.Note(fmt.Sprintf(noteListedTwice, top.Path))
	}
	apply := p.apply
	if create {
		apply = p.applyToNewAccount
	}
	if err := p.runWith(ctx, doubt, apply); IsRefusal(err) || errors.Is(err, lockfile.ErrChanged) {
		return r.Refuse(ctx, t, err)
	} else if err != nil {
		return p.explainClosed(err)
	}
	if doubt != nil { // the account lacked nothing
		return r.Finish(ctx, p.Account)
	}
	if top.Replaced && r.SameOwner && !r.DryRun && r.To.path == "" {
		if err := r.Continue(ctx, top.Path, r.owner); err != nil {
			return err
		}
	}
	return errors.Join(r.Finish(ctx, p.Account), p.RestoreHome(ctx))
}
