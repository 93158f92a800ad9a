package merge

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/objstore/quota"
)

// job is a file and the place that it goes to.
type job struct {
	*File
	dir, name string
	to        *folder         // for a Maildir message
	replaces  *mailmerge.Live // a changed or unreadable copy of the message
	header    []byte          // of a message that the mail server has encrypted
	err       error           // unix.EEXIST itself if the file is not missing

	flags     string    // that Dovecot must give to an sdbox message
	lostFlags bool      // see Item.LostFlags
	imported  *imported // nil unless Dovecot adds the message
}

func (j *job) target() string { return filepath.Join(j.dir, j.name) }

// HoldsMail reports whether Dovecot can be asked for a file.
func (f *File) HoldsMail() bool {
	return f.Attr.IsRegular() && isMailPath(f.Path())
}

func isMailPath(path string) bool { return maildir.IsMessagePath(path) || maildir.IsDboxFile(path) }

// Folder returns the directory that has the rights for a file.
func (f *File) Folder() *Dir {
	if f.IsMessage() {
		return f.Dir.Parent
	}
	return f.Dir
}

// Plan has the files and directories that return from one volume of the trash, a snapshot or a rescued store.
type Plan struct {
	*Restore
	Tree    *Tree
	Account string // the account that receives them
	origin  Origin
	jobs    []*job
	dirs    []*Dir // to create even if no job needs them
	rights  []*Dir // existing folders that get their rights back
	home    homeSettings

	folders map[string]*folder // by path
	closed  map[string]*Dir    // by path; see planClosed
	made    map[string]bool    // paths of the directories that were created
	back    []*Dir             // the directories that exist again, until commit tells the origin

	heldBack    map[*Dir]error // mdbox folders that stay in the trash
	needsResync bool           // the admin has asked for one of those

	opened  bool          // open has set the next three
	user    *doveadm.User // nil unless Dovecot knows one
	way     dovecot.Way
	refusal error
	names   map[*Dir]string // Dovecot's, for the folders of imported messages
	quotas  doveadm.Quotas
	flags   earlierFlags
}

// NewPlan changes nothing. Files and dirs are the selected ones.
func (r *Restore) NewPlan(ctx context.Context, o Origin, t *Tree, files []*File, dirs []*Dir) (*Plan, error) {
	if !r.DryRun { // only a dry run cannot see the files of its earlier plans
		clear(r.claimed)
	}
	p := &Plan{Restore: r, Tree: t, Account: r.To.Account(t.Top.Path), origin: o, folders: map[string]*folder{}, made: map[string]bool{}, names: map[*Dir]string{}, flags: earlierFlags{}}
	if r.To.IsSet() { // the layout decides where that folder is
		_ = p.open(ctx) // chooseWay returns a refusal, if there is mail to add
	}
	files, unneeded := r.withoutOthers(ctx, t, files)
	r.Total += int64(len(files))
	returned, err := o.Present(ctx, p, files)
	if err != nil {
		return nil, err
	}
	vacated := vacatedFolders(r.Live, files, returned)
	for _, f := range files {
		j := &job{File: f, dir: f.Dir.Path, name: f.Name}
		switch {
		case p.hasNamesake(ctx, f):
			j.err = p.planMessage(ctx, j)
		case returned[f] != nil:
			j.err = returned[f]
		case r.skipsAsMoved(f):
			j.err = unix.EEXIST
			r.Note(NoteMoved)
		case vacated(f.Dir):
			j.err = unix.EEXIST
		case f.CompareErr != nil:
			j.err = f.CompareErr
		case r.To.IsSet() && !f.IsMessage():
			j.err = errDboxElsewhere
		case f.IsMessage():
			j.err = p.planMessage(ctx, j)
		default:
			j.err = p.planFile(ctx, f)
		}
		p.jobs = append(p.jobs, j)
	}
	blocked := dboxConflicts(r.Live, files) // after planFile, which takes a file that Dovecot has just created for the restored one
	for _, j := range p.jobs {
		if blocked(j.Dir) && returned[j.File] == nil && !r.To.IsSet() {
			j.err = errDboxConflict
		}
	}
	// The directories of S3 uploads are of no use without their parts.
	p.dirs = slices.DeleteFunc(dirs, func(d *Dir) bool {
		return d.Finished || unneeded[d] || blocked(d) || vacated(d) || strings.Contains(d.Path, "/.s3/uploads/")
	})
	p.planClosed()
	if err := p.planMdboxFolders(ctx); err != nil {
		return nil, err
	}
	if err := p.chooseWay(ctx); err != nil {
		return nil, err
	}
	p.noteReturnToTrash()
	if err := p.confine(ctx); err != nil {
		return nil, err
	}
	if p.home, err = p.planHome(ctx); err != nil {
		return nil, err
	}
	return p, cmp.Or(p.adopt(ctx), r.Live.Err())
}

type placedName struct{ folder, name string }

// claim reserves a name. It returns false if the name is reserved already.
func (r *Restore) claim(dir, name string) bool {
	taken := r.claimed[placedName{dir, name}]
	r.claimed[placedName{dir, name}] = true
	return !taken
}

func (p *Plan) planFile(ctx context.Context, f *File) error {
	switch claimed := !p.claim(f.Dir.Path, f.Name); {
	case claimed && maildir.IsDboxFile(f.Path()):
		return errDboxConflict
	case claimed:
		return unix.EEXIST
	case !p.Live.Exists(f.Dir.Path, f.Name):
		return nil
	case p.Tree.HasObject(ctx, f):
		return p.compareObject(ctx, f)
	}
	return unix.EEXIST
}

// Run takes the reason for which nothing may be added, or nil.
func (p *Plan) Run(ctx context.Context, doubt error) error { return p.runWith(ctx, doubt, p.apply) }

// Apply is Run for a caller that checks the space and has the mail confirmed.
func (p *Plan) Apply(ctx context.Context) error {
	if err := cmp.Or(p.check(ctx), p.Live.Err()); err != nil {
		return err
	}
	return cmp.Or(p.apply(ctx), p.Live.Err())
}

func (p *Plan) runWith(ctx context.Context, doubt error, apply func(context.Context) error) error {
	var need quota.Amount
	for _, j := range p.jobs {
		if j.err == nil {
			need.Add(mailmerge.AmountOf(j.Attr))
		}
	}
	need.Files += uint64(len(p.newDirs()))
	check := func(ctx context.Context) error { return cmp.Or(p.check(ctx), p.Live.Err()) }
	return cmp.Or(p.Sequence.Run(ctx, p.Account, doubt, Steps{Need: need, Check: check, Apply: apply, Confirm: p.confirm}), p.Live.Err())
}

// mail returns the jobs that add mail and have not failed.
func (p *Plan) mail() []*job { return mailOf(p.jobs) }

func mailOf(jobs []*job) []*job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return j.err != nil || !j.HoldsMail() })
}

// newDirs returns the removed directories that the plan creates.
func (p *Plan) newDirs() (dirs []*Dir) {
	seen := map[*Dir]bool{}
	add := func(d *Dir) {
		for ; d.Removed() && !seen[d]; d = d.Parent {
			if _, tried := p.ready[d]; !tried && !p.Live.Exists(d.Path, ".") {
				dirs = append(dirs, d)
			}
			seen[d] = true
		}
	}
	for _, j := range p.jobs {
		if j.err == nil && j.replaces == nil && !p.To.IsSet() {
			add(j.Dir)
		}
	}
	for _, d := range p.dirs {
		add(d)
	}
	return dirs
}
