package merge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/mailrestore/mailmerge"
)

// removalTime is how long before its directory a file may have gone in the same removal.
const removalTime = time.Minute

const (
	noteKeywords   = "the names of some keywords are lost, or lie in a CONTROL directory that this restore does not have"
	noteAllLetters = "%q has 26 keywords or more; only Dovecot's index has those after the first 26, so its restored messages lack them"
)

// ErrUnnamedKeywords is the cause of a refusal that RestoreOptions.WithoutFlags lifts.
var ErrUnnamedKeywords = errors.New("to restore the messages without those keywords, add --without-flags")

// LostFlagsError is the number of messages that have returned, but may lack flags or keywords.
type LostFlagsError int

func (e LostFlagsError) Error() string {
	return "the mail is back, but " + plural.Count(int(e), "message", "messages") + " may lack flags or keywords"
}

// CheckFlags takes the number of messages that may lack flags. It returns a LostFlagsError, unless the admin has accepted the loss.
func (o RestoreOptions) CheckFlags(lost int) error {
	if lost == 0 || o.WithoutFlags || o.DryRun {
		return nil
	}
	return LostFlagsError(lost)
}

// loseFlags records that a message returns without some flags or keywords, and why.
func (j *job) loseFlags(p *Plan, note string) {
	j.lostFlags = true
	p.Note(note)
}

// keywordSource is where the letters of a message are defined.
type keywordSource struct {
	folder  *Dir
	deleted *File // nil for the folder's live file
}

// keywordSourceIn finds the file that was current when a message was deleted. A removal of
// the folder's contents may have taken that file first.
func keywordSourceIn(folder *Dir, message *File) keywordSource {
	s := keywordSource{folder: folder}
	for _, f := range s.folder.Keywords {
		sameRemoval := message.Dir.Removed() && time.Duration(message.Deleted-f.Deleted) < removalTime
		if f.Deleted >= message.Deleted || s.deleted == nil && (s.folder.Removed() || sameRemoval) {
			s.deleted = f
		}
	}
	return s
}

func (p *Plan) keywordsOf(ctx context.Context, s keywordSource) (k maildir.Keywords, err error) {
	if s.deleted == nil && !s.folder.Removed() && !p.Tree.Salvage {
		k, err = mailmerge.ReadKeywords(ctx, p.Store, s.folder.Path)
	}
	if s.deleted == nil && err == nil && k == (maildir.Keywords{}) && len(s.folder.Keywords) > 0 {
		s.deleted = s.folder.Keywords[0]
	}
	if s.deleted == nil {
		return k, err
	}
	return s.deleted.Offer().Keywords(ctx)
}

// checkLetters takes the keywords of the message's old folder.
func (j *job) checkLetters(p *Plan, names maildir.Keywords) {
	if j.replaces == nil && names.IsFull() {
		j.loseFlags(p, fmt.Sprintf(noteAllLetters, j.Folder().Path))
	}
}

// earlierKeywords returns the names that the letters had in a message's old folder.
func (j *job) earlierKeywords(ctx context.Context, p *Plan) (maildir.Keywords, error) {
	from := keywordSourceIn(j.Folder(), j.File)
	names, known := j.to.sources[from]
	snapshotLacksList := j.Deleted == 0 && from.deleted == nil // a live list may give the letters other names
	if known || snapshotLacksList {
		return names, nil
	}
	names, err := p.keywordsOf(ctx, from)
	if p.Tree.Salvage && mailmerge.IsDamaged(err) {
		names = maildir.Keywords{}
	} else if err != nil {
		return names, fmt.Errorf("read the keywords of %s: %w", j.Folder().Path, err)
	}
	j.to.sources[from] = names
	return names, nil
}

// mayHaveControl reports whether a message returns to its own folder, and a CONTROL directory may name its letters there.
func (j *job) mayHaveControl(ctx context.Context, p *Plan, names maildir.Keywords) (bool, error) {
	namesAreInFolder := names != (maildir.Keywords{}) || p.user != nil && p.user.Control == ""
	if namesAreInFolder || p.Tree.Salvage || j.to.Path != j.Folder().Path {
		return false, nil
	}
	live, err := mailmerge.ReadKeywords(ctx, p.Store, j.to.Path)
	return live == maildir.Keywords{}, err
}

// hasRecreatedAll reports whether the plan has created the account, and returns each of its directories, and so any CONTROL directory in it.
func (p *Plan) hasRecreatedAll() bool {
	isLeftOut := func(d *Dir) bool { return !p.selection().hasDir(d) }
	return p.Tree.Top.missing && p.Tree.HasIndexes && !p.To.IsSet() && !slices.ContainsFunc(p.Tree.Dirs, isLeftOut)
}

// dropUnnamed removes the letters without a name, which the live folder may use for other keywords.
func (j *job) dropUnnamed(ctx context.Context, p *Plan, name mailmerge.Name, names maildir.Keywords) (mailmerge.Name, error) {
	named := name.WithoutUnnamed(names)
	if named == name {
		return name, nil
	}
	keepsLetters, err := j.mayHaveControl(ctx, p, names)
	switch {
	case err != nil:
		return name, err
	case p.Tree.Salvage: // the rescue has its own note
		j.lostFlags = true
	case !keepsLetters || !p.returnsWhole() && !p.hasRecreatedAll():
		j.loseFlags(p, noteKeywords)
	}
	if keepsLetters {
		return name, nil
	}
	return named, nil
}

// renameKeywords translates a message's keyword letters, which are valid only in its old folder.
func (p *Plan) renameKeywords(ctx context.Context, j *job) error {
	name, salvage := mailmerge.ParseName(j.name), p.Tree.Salvage
	if salvage && !name.HasKeywords() {
		return nil
	}
	names, err := j.earlierKeywords(ctx, p)
	if !salvage {
		j.checkLetters(p, names)
	}
	if !name.HasKeywords() { // a list that cannot be read does not stop this message
		return nil
	} else if err != nil {
		return err
	}
	if name, err = j.dropUnnamed(ctx, p, name, names); err != nil {
		return err
	}
	name.Flags, err = j.to.TranslateKeywords(ctx, name.Flags, names)
	switch tooMany := errors.Is(err, mailmerge.ErrTooManyKeywords); {
	case salvage && (tooMany || mailmerge.IsDamaged(err)):
		j.lostFlags = true
	case tooMany:
		return fmt.Errorf("%w; restore to a new folder with --to", err)
	case err != nil:
		return err
	}
	j.name = name.String()
	return nil
}
