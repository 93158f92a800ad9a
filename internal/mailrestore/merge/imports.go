package merge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/objstore"
)

// With dovecot.ThroughDoveadm, a plan compares files as always, because Dovecot keeps a message's unique name.
// But Dovecot creates the folders, and takes the messages from a staged Maildir.

// imported says where Dovecot is to put a message.
type imported struct {
	folder   string // Dovecot's name
	keywords maildir.Keywords
}

// open asks Dovecot once for the account's user, and for the way. Its error is a refusal.
// Any other failure stops no restore: the confirmation reports the cause.
func (p *Plan) open(ctx context.Context) error {
	if p.opened {
		return p.refusal
	}
	p.opened = true
	var err error
	p.user, p.way, err = p.Sequence.Open(ctx, p.Account, dovecot.ReturnMail)
	_, refused := errors.AsType[dovecot.Refusal](err)
	if err != nil || p.returnsWhole() {
		p.way = dovecot.Files
	}
	if refused && !p.returnsWhole() {
		p.refusal = err
	}
	if p.Rehearsal && p.way != dovecot.Files {
		p.refusal = dovecot.Refuse("a dry run cannot show what Dovecot would import with the setting %s", p.user.Why(dovecot.ReturnMail))
	}
	if p.user != nil && p.user.Format == "maildir" {
		p.nested[p.user.Root] = p.user.Layout == dovecot.Nested
		p.user.Locks = p.Locks
	}
	return p.refusal
}

// returnsWhole reports whether a mail location comes back with all its files, as it was. That is right in every layout.
func (p *Plan) returnsWhole() bool {
	if p.To.IsSet() || !p.Tree.HasIndexes {
		return false
	}
	if !p.Live.Exists(p.Account, ".") || len(p.closed) > 0 {
		return true
	}
	return p.user != nil && !p.user.HasMail()
}

// imports reports whether only Dovecot may add to a directory.
func (p *Plan) imports(dir string) bool { return p.way == dovecot.ThroughDoveadm && p.user.Stores(dir) }

// chooseWay refuses a plan that Dovecot's settings do not allow, and finds the folders of the messages that it must import.
func (p *Plan) chooseWay(ctx context.Context) error {
	if !p.concernsMail() {
		return nil
	}
	if err := p.open(ctx); err != nil || p.way == dovecot.Files {
		return err
	}
	// Dovecot writes new control files. The earlier ones stay in the trash, for the keywords of later restores.
	p.dirs = slices.DeleteFunc(p.dirs, func(d *Dir) bool { return p.user.Derives(d.Path) && !p.imports(d.Path) })
	from := p.user
	if p.Account != p.Tree.Top.Path {
		from = p.Sequence.user(ctx, p.Tree.Top.Path)
	}
	shown := map[string]map[string]bool{}
	for _, j := range p.jobs {
		switch {
		case j.err != nil:
		case j.IsMessage() && p.imports(j.to.Path):
			j.err = p.planImport(ctx, j, from, shown)
			if errors.Is(j.err, ErrUnnamedKeywords) {
				return j.err
			}
		case j.Name == maildir.FolderMarkerFile && p.imports(j.Dir.Path): // Dovecot creates it with the folder
			j.imported = &imported{}
		case j.Dir.Removed() && p.imports(j.Dir.Path) && j.Dir.Path != p.user.Root:
			j.err = fmt.Errorf("because of the setting %s, only messages return to a deleted folder", p.user.Why(dovecot.ReturnMail))
		}
	}
	for d, name := range p.names {
		if err := p.followFolder(ctx, d, name); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// concernsMail reports whether the plan adds mail or folders, or may miss some: an mbox has lost mail although no file is missing.
// A file that the admin has named returns in any layout.
func (p *Plan) concernsMail() bool {
	if len(p.mail()) > 0 || slices.ContainsFunc(p.newDirs(), (*Dir).IsMaildir) {
		return true
	}
	if p.Tree.Volume == objstore.RootVolume {
		return false
	}
	mayBeMbox := func(j *job) bool { return j.err == nil && j.Path() != p.Path && !p.AllFiles }
	asksForAccountsMail := p.Path == p.Account && !p.AllFiles && !p.Tree.HasIndexes
	return asksForAccountsMail || slices.ContainsFunc(p.jobs, mayBeMbox)
}

// planImport fails with unix.EEXIST if the folder shows the message. Dovecot may have given its file another name.
// Shown has the unique names and identities in the folders so far. From may be nil.
func (p *Plan) planImport(ctx context.Context, j *job, from *doveadm.User, shown map[string]map[string]bool) (err error) {
	j.imported = &imported{}
	if j.imported.folder, err = p.destinationOf(ctx, j, from); err != nil {
		return err
	}
	folder, name := j.imported.folder, mailmerge.ParseName(j.name)
	if shown[folder] == nil {
		messages, err := p.user.Messages(ctx, folder)
		if err != nil {
			return err
		}
		shown[folder] = map[string]bool{}
		for _, m := range messages {
			shown[folder][m.GUID], shown[folder][mailmerge.Identity(m.GUID)] = true, true
		}
	}
	isReplacement := j.Bad != nil || j.replaces != nil
	if shown[folder][name.Unique] || !isReplacement && shown[folder][mailmerge.Identity(name.Unique)] {
		return unix.EEXIST
	}
	j.imported.keywords, err = p.importedKeywords(ctx, j, from)
	if err != nil && name.HasKeywords() {
		return fmt.Errorf("read the keywords of %s: %w", j.Folder().Path, err)
	}
	j.checkLetters(p, j.imported.keywords)
	named := name.WithoutUnnamed(j.imported.keywords)
	if named == name {
		return nil
	} else if !p.WithoutFlags {
		return fmt.Errorf("nothing was restored, because the names of the keywords in %q are lost, as when a folder is deleted with a CONTROL directory outside the account; %w",
			j.Folder().Path, ErrUnnamedKeywords)
	}
	j.name = named.String()
	j.loseFlags(p, noteKeywords)
	return nil
}

// importedKeywords returns the names of the letters in a job's name.
func (p *Plan) importedKeywords(ctx context.Context, j *job, from *doveadm.User) (k maildir.Keywords, err error) {
	folder := j.Folder()
	if j.replaces != nil { // it takes the flags of the bad copy
		folder = &Dir{Path: j.replaces.Folder()}
	}
	if from != nil && from.Control != "" {
		if folder = p.controlOf(from, folder); folder == nil {
			return k, nil
		}
	}
	source := keywordSourceIn(folder, j.File)
	if k, known := j.to.sources[source]; known {
		return k, nil
	}
	if mountpoint.Within(folder.Path, p.Root()) {
		k, err = p.keywordsOf(ctx, source)
	} else {
		k, err = readKeywords(folder.Path)
	}
	if err == nil {
		j.to.sources[source] = k
	}
	return k, err
}

// controlOf returns the directory with a folder's keywords. It returns nil if that was deleted with the folder, and the tree lacks it.
func (p *Plan) controlOf(u *doveadm.User, folder *Dir) *Dir {
	path := u.ControlOf(folder.Path)
	var found *Dir
	for _, d := range p.Tree.Known {
		if d == nil || d.Path != path {
			continue
		}
		if found == nil || gap(d, folder) < gap(found, folder) {
			found = d
		}
	}
	switch lost := folder.Removed() || folder.Replaced; {
	case found != nil && (len(found.Keywords) > 0 || !lost):
		return found
	case folder.ByServer, folder.Replaced:
		return nil
	case lost && p.Live.Exists(folder.Path, "cur"): // a new folder has other letters
		return nil
	}
	return &Dir{Path: path}
}

// gap returns the time between the removals of two directories.
func gap(a, b *Dir) time.Duration { return time.Duration(a.Deleted - b.Deleted).Abs() }

// destinationOf returns Dovecot's name for the folder that receives a message.
func (p *Plan) destinationOf(ctx context.Context, j *job, from *doveadm.User) (string, error) {
	switch {
	case !p.To.IsSet() && j.to.Path != j.Folder().Path:
		return p.user.NameFor(ctx, j.to.Path)
	case !p.To.IsSet():
		return p.nameOf(ctx, p.user, j.Folder())
	}
	levels := p.To.names()
	if p.To.path != "" {
		name, err := p.user.NameFor(ctx, p.To.path)
		if err != nil {
			return "", err
		}
		levels = p.user.Levels(name)
	}
	if p.To.tree && from == nil {
		return "", errors.New("--keep-folders needs the Dovecot user of the mail's earlier account")
	} else if p.To.tree {
		name, err := p.nameOf(ctx, from, j.Folder())
		if err != nil {
			return "", err
		} else if name != "INBOX" {
			levels = slices.Concat(levels, from.Levels(name))
		}
	}
	return p.user.FolderName(levels)
}

// nameOf returns Dovecot's name for a folder of the tree. A directory that is named by a GUID has that name in its index.
func (p *Plan) nameOf(ctx context.Context, u *doveadm.User, d *Dir) (string, error) {
	if name := p.names[d]; name != "" {
		return name, nil
	}
	name, err := u.NameFor(ctx, d.Path)
	if errors.Is(err, doveadm.ErrUnnamed) && u.Layout == dovecot.Indexed && d.LacksMail(p.Live) {
		index := slices.DeleteFunc(slices.Concat(d.Control, p.Tree.Files), func(f *File) bool { return f.Dir != d || !f.IsFolderIndex() })
		err = withCopy(ctx, index, func(dir string) (err error) {
			name, err = u.NameInIndex(ctx, dir)
			return err
		})
	}
	if errors.Is(err, doveadm.ErrUnnamed) {
		return "", fmt.Errorf("%w; choose a folder with --to", err)
	} else if err == nil {
		p.names[d] = name
	}
	return name, err
}

// LacksMail reports whether the Maildir folder in a directory is deleted. A search index can keep the directory itself in place.
func (d *Dir) LacksMail(live *Probe) bool { return d.Removed() || !live.Exists(d.Path, "cur") }

// IsFolderIndex reports whether a file is a part of Dovecot's index of one folder.
func (f *File) IsFolderIndex() bool {
	return f.Name == maildir.IndexFile || f.Name == maildir.IndexLogFile
}

// followFolder gives a deleted folder the directory of the live one that has its name, so that their rights are compared.
func (p *Plan) followFolder(ctx context.Context, d *Dir, name string) error {
	if p.To.IsSet() || !d.LacksMail(p.Live) {
		return nil
	}
	dir, err := p.user.DirOf(ctx, name)
	if err != nil || dir == "" || dir == d.Path {
		return err
	}
	d.Path = dir
	for _, j := range p.jobs {
		if j.imported != nil && j.IsMessage() && j.Folder() == d {
			j.to = p.folderAt(ctx, &folder{Path: dir, top: j.to.top})
		}
	}
	return nil
}

// createImported has Dovecot create a deleted folder. That gets its earlier rights, and not those that it has inherited.
func (p *Plan) createImported(ctx context.Context, d *Dir) error {
	if maildir.IsPart(filepath.Base(d.Path)) && !d.IsMaildir() && !d.Parent.Removed() {
		d = d.Parent
	}
	if !d.IsMaildir() {
		return nil
	}
	name, err := p.nameOf(ctx, p.user, d)
	if err != nil {
		return err
	}
	if dir, err := p.user.DirOf(ctx, name); err != nil || dir != "" {
		return err
	}
	if p.DryRun {
		if p.claim(d.Path, ".") {
			p.Result.Directories++
		}
		return nil
	}
	if err := p.user.CreateFolder(ctx, name); err != nil {
		return err
	}
	p.Result.Directories++
	dir, err := p.user.DirOf(ctx, name)
	if err != nil || !mountpoint.Within(dir, p.Account) {
		return err
	}
	d.Path = dir
	if err := mailmerge.Remove(ctx, p.Store, filepath.Join(dir, maildir.ACLFile)); err != nil {
		return err
	}
	return p.CopyRights(ctx, d)
}

// importMessages has Dovecot add messages, and read them again.
func (p *Plan) importMessages(ctx context.Context, jobs []*job) {
	groups := map[imported][]*job{}
	for _, j := range mailOf(jobs) {
		groups[*j.imported] = append(groups[*j.imported], j)
	}
	for to, group := range groups {
		for batch := range slices.Chunk(group, doveadm.MessagesPerImport) {
			err := p.user.Stage(slog.Default(), func(dir string) error { return p.importBatch(ctx, filepath.Join(dir, "folder"), to, batch) })
			if err != nil {
				p.Sequence.Unconfirmed(p.Account) // some may have arrived
			}
			for _, j := range batch {
				if j.err == nil {
					j.err = err
				}
			}
		}
	}
}

func (p *Plan) importBatch(ctx context.Context, dir string, to imported, batch []*job) error {
	if err := stageMessages(ctx, dir, to, batch); err != nil {
		return err
	}
	if err := p.user.Import(ctx, dir, to.folder); err != nil {
		return err
	}
	now, err := p.user.DirOf(ctx, to.folder)
	if err != nil {
		return err
	}
	for _, j := range mailOf(batch) {
		j.dir, j.to.Path = filepath.Join(now, filepath.Base(j.dir)), now
		p.Sequence.Confirmed++
		if j.replaces != nil {
			j.err = j.to.Discard(ctx, j.replaces)
		}
	}
	return nil
}
