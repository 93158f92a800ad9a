package merge

import (
	"context"
	"fmt"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
)

// AddRights records a file that controls access to the directory, unless a newer one has its name.
func (d *Dir) AddRights(f *File) (isRights bool) {
	isRights = slices.Contains(maildir.RightsFiles, f.Name)
	if isRights && !slices.ContainsFunc(d.Rights, func(newer *File) bool { return newer.Name == f.Name }) {
		d.Rights = append(d.Rights, f)
	}
	return isRights
}

// checkRights keeps mail out of a folder that other people could read than before. A folder that
// was never deleted keeps its present rights.
func (p *Plan) checkRights(ctx context.Context) error {
	results, newest := map[*Dir]error{}, map[string]*Dir{}
	for _, j := range p.mail() {
		if j.replaces != nil {
			continue
		}
		if _, seen := results[j.Dir]; !seen {
			results[j.Dir] = p.checkFolderOf(ctx, j, newest)
		}
		if j.err = results[j.Dir]; j.err != nil && !p.Tree.Salvage {
			return j.err
		}
	}
	return nil
}

// checkFolderOf is checkRights for one job. Newest has the folders so far that return to each path.
func (p *Plan) checkFolderOf(ctx context.Context, j *job, newest map[string]*Dir) error {
	d := j.Folder()
	live, err := p.Store.Stat(ctx, d.Path)
	switch lost := d.Replaced || j.Dir.Removed(); {
	case p.To.IsSet():
		closed := len(d.Rights) > 0 || p.exists(ctx, d.Path, maildir.ACLFile)
		if closed && j.to.public && !p.exists(ctx, j.to.Path, "cur") {
			return fmt.Errorf("%q has an ACL, and a new public folder would have none; first create %q with suitable rights", d.Path, j.to.Path)
		}
	case err != nil:
		return ignoreMissing(err) // the copy reports a path that is too long
	case lost && live != nil:
		unused := j.to != nil && j.to.wasEmpty || p.Tree.Top.Replaced
		missing, err := mailmerge.CheckRights(ctx, p.Store, d.Path, d.OfferedRights(), unused)
		if missing {
			p.rights = append(p.rights, d)
		}
		return err
	case newest[d.Path] == nil:
		newest[d.Path] = d
	case newest[d.Path] != d && len(d.Rights) > 0:
		return fmt.Errorf("%q was deleted more than once, and may have had other rights before; choose one deletion with --since or --until", d.Path)
	}
	return nil
}

// OfferedRights returns the directory's earlier maildir.RightsFiles.
func (d *Dir) OfferedRights() (rights []mailmerge.File) {
	for _, f := range d.Rights {
		rights = append(rights, f.Offer())
	}
	return rights
}

// reportRights names the existing folders whose rights change.
func (p *Plan) reportRights() {
	for _, d := range p.rights {
		p.Note(mailmerge.NoteRights(d.Path))
		p.Result.Other = slices.DeleteFunc(p.Result.Other, func(it Item) bool {
			return slices.ContainsFunc(d.Rights, func(f *File) bool { return f.Path() == it.Path })
		})
	}
}

// CopyRights gives the live directory the earlier rights that it lacks.
func (m *Mount) CopyRights(ctx context.Context, d *Dir) error {
	return mailmerge.CopyRights(ctx, m.Store, d.Path, d.OfferedRights())
}
