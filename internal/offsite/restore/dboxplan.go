package restore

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
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore/quota"
)

const (
	// maxUnreadable ends the search for unreadable messages, each of which costs several processes.
	maxUnreadable = 20

	adviceUnreadable = "if an attachment is missing, first restore the path of Dovecot's attachment directory"
)

// dboxFolder is a folder of the copy that the live account lacks, or lacks mail of.
type dboxFolder struct {
	name, target string // plain names, in the copy and in the live account
	messages     []doveadm.Row

	renamed bool
	lost    *snapshot.DboxFolder // set if the folder itself was deleted, and returns
	create  bool                 // no other folder has taken its name
}

// dboxPlan has the additions to one dbox.
type dboxPlan struct {
	*dboxMerge
	folders    []*dboxFolder
	before     doveadm.Listing // of the live box
	mail       quota.Amount
	source     doveadm.Runner // reads the copy as the import does
	unreadable int
}

func sizeOf(m doveadm.Row) uint64 {
	size, _ := m.Size.Int64() // the JSON decoder has checked it
	return uint64(size)
}

func isTrashName(plain string) bool {
	return mailmerge.FolderName(strings.Split(maildir.EncodeName(plain), "/")).IsTrash()
}

func (d *dboxMerge) mailsOf(folder string) string {
	return filepath.Join(d.pathOf(folder), maildir.DboxMails)
}

func (d *dboxMerge) hasFolder(plain string) bool { return onmount.Exists(d.mailsOf(plain), ".") }

// isLiveFolder takes the user's name for a folder.
func (d *dboxMerge) isLiveFolder(name string) bool { return d.hasFolder(d.names.Plain(name)) }

// merge plans the additions, and runs the plan.
func (d *dboxMerge) merge(ctx context.Context, old []doveadm.Row) (err error) {
	var texts *textCheck
	if d.Rollback == nil || d.snapshot.Suspect { // a rollback has compared the files that have changed
		if texts, err = d.checkTexts(ctx); err != nil {
			return err
		}
	}
	p := &dboxPlan{dboxMerge: d}
	if p.before, err = d.listLive(ctx, old); err != nil {
		return err
	}
	missing, present := d.compare(old, p.before.Messages)
	if texts != nil {
		changed, err := texts.changed(ctx, old, p.before.Messages, missing)
		if err != nil {
			return err
		}
		d.reportChanged(changed)
		present -= len(changed)
	}
	d.report.Present += present
	if d.Only != nil {
		d.keepWanted(missing, d.Only)
	}
	if err := d.stageMail(ctx, missing); err != nil {
		return err
	}
	if err := p.addFolders(ctx, old, missing); err != nil {
		return err
	}
	need := quota.Amount{Bytes: p.mail.Bytes, Files: uint64(len(p.folders))}
	if d.box.Format == "sdbox" {
		need.Files += p.mail.Files
	}
	return d.seq.Run(ctx, d.snapshot.Path, d.doubt, merge.Steps{Need: need, Check: p.check, Apply: p.apply, Confirm: p.confirm})
}

func (p *dboxPlan) addFolders(ctx context.Context, old []doveadm.Row, missing map[string][]doveadm.Row) error {
	live := map[string]string{} // by GUID
	for _, f := range p.before.Folders {
		live[f.GUID] = f.Folder
	}
	earlier, err := p.staged.Run(ctx, "mailbox status", "guid", "*")
	if err != nil {
		return err
	}
	filled := map[string]bool{}
	for _, m := range old {
		filled[m.Folder] = true
	}
	for _, e := range earlier {
		f, now := &dboxFolder{name: e.Folder, target: e.Folder, messages: missing[e.Folder]}, live[e.GUID]
		delete(missing, f.name)
		// The import takes a folder's name from the copy, so the new name must be free there.
		taken := func(other doveadm.Row) bool { return mountpoint.Within("/"+other.Folder, "/"+now) }
		switch {
		case p.Folder.IsSet():
			f.target = p.names.Plain(p.Folder.Name()) + "/" + f.name
		case now == f.name:
		case now != "" && !isTrashName(now) && !strings.HasPrefix(now, f.name+"/") && !slices.ContainsFunc(earlier, taken):
			f.target, f.renamed = now, true
		default:
			if lost, found := p.files.DboxFolder(p.mailsOf(f.name)); found {
				f.lost, f.create = &lost, f.name != "INBOX" && !p.hasFolder(f.name)
			} else if len(f.messages) > 0 && !onmount.Exists(p.inCopy(p.mailsOf(f.name)), ".") { // a rollback also stages newer folders
				return p.byHand(fmt.Errorf("the directory of the folder %q has an unexpected name", f.name))
			}
		}
		isSelected := p.Only == nil && mountpoint.Within(p.pathOf(f.name), p.selected)
		returnsEmpty := f.create && !filled[f.name] && isSelected
		if len(f.messages) > 0 || returnsEmpty {
			p.folders = append(p.folders, f)
		}
		for _, m := range f.messages {
			p.mail.Add(quota.Amount{Bytes: sizeOf(m), Files: 1})
		}
	}
	if len(missing) > 0 {
		return p.byHand(fmt.Errorf("doveadm does not list %d of its folders", len(missing)))
	}
	slices.SortFunc(p.folders, func(a, b *dboxFolder) int { return cmp.Compare(a.target, b.target) }) // parents first
	return nil
}

func (p *dboxPlan) check(ctx context.Context) error {
	if err := p.snapshot.CheckEncryption(ctx, p.Mount, p.snapshot.Path); err != nil {
		return err
	}
	err := p.seq.DovecotQuotas(ctx, p.live.Runner).CheckRoom(p.mail)
	if err != nil {
		return err
	}
	// With this flag, the user's next expunge would remove a restored message again.
	if _, err := p.staged.Run(ctx, "flags remove", `\Deleted`, "deleted"); err != nil {
		return err
	}
	if p.source, err = p.live.AsImportSource(ctx, p.box.Format, p.dir); err != nil {
		return p.byHand(fmt.Errorf("read its copy with the user's settings: %w", err))
	}
	for _, f := range p.folders {
		if slices.ContainsFunc(f.messages, p.isUnindexed) {
			return fmt.Errorf("%q has message files that Dovecot does not show, as after 'trash restore'; "+
				"run \"doveadm force-resync -u USER '*'\" and repeat the command", p.pathOf(f.name))
		}
		if f.lost != nil && p.hasFolder(f.name) {
			used := slices.ContainsFunc(p.before.Messages, func(m doveadm.Row) bool { return m.Folder == f.name })
			if err := f.lost.CheckRights(ctx, !used); err != nil {
				return err
			}
		}
		if f.messages, err = p.readable(ctx, f.messages); err != nil {
			return err
		}
	}
	return nil
}

// readable reports the other messages as failed. If an import cannot read its first message,
// Dovecot 2.3 truncates the live mdbox file that it was appending to.
func (p *dboxPlan) readable(ctx context.Context, messages []doveadm.Row) ([]doveadm.Row, error) {
	cause := p.source.Read(ctx, messages)
	switch {
	case cause == nil || ctx.Err() != nil:
		return messages, context.Cause(ctx)
	case p.unreadable == maxUnreadable:
		return nil, fmt.Errorf("more than %d earlier messages of %q cannot be read; %s", maxUnreadable, p.box.Path, adviceUnreadable)
	case len(messages) == 1:
		p.unreadable++
		p.report.fail(p.pathOf(messages[0].Folder), fmt.Errorf("the earlier message with UID %s cannot be read; %s: %w", messages[0].UID, adviceUnreadable, cause))
		return nil, nil
	}
	first, err := p.readable(ctx, messages[:len(messages)/2])
	if err != nil {
		return nil, err
	}
	second, err := p.readable(ctx, messages[len(messages)/2:])
	return slices.Concat(first, second), err
}
