package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/doveadm"
)

func (p *dboxPlan) apply(ctx context.Context) error {
	for _, f := range p.folders {
		if p.DryRun {
			p.describe(ctx, f)
		} else if err := p.importFolder(ctx, f); err != nil {
			return fmt.Errorf("restore %q: %w", p.pathOf(f.target), err)
		}
		if f.create && len(f.messages) == 0 {
			p.report.Directories++
		}
	}
	return context.Cause(ctx)
}

// describe reports a folder's messages with their headers.
func (p *dboxPlan) describe(ctx context.Context, f *dboxFolder) {
	for batch := range slices.Chunk(f.messages, doveadm.MessagesPerImport) {
		file := File{Folder: p.pathOf(f.target)}
		if described, err := p.source.Run(ctx, "fetch", append([]string{"size.virtual hdr.from.utf8 hdr.subject.utf8"}, doveadm.Query(batch)...)...); err != nil {
			file.Error = "the message has no readable header"
		} else {
			batch = described
		}
		for _, m := range batch {
			file.Size, file.From, file.Subject = sizeOf(m), m.From, m.Subject
			p.report.Messages = append(p.report.Messages, file)
		}
	}
}

func (d *dboxMerge) createFolder(ctx context.Context, lost snapshot.DboxFolder, plain string) error {
	return lost.Create(ctx, func() error {
		_, err := d.live.Run(ctx, "mailbox create", d.names.Name(plain))
		return err
	})
}

func (p *dboxPlan) importFolder(ctx context.Context, f *dboxFolder) error {
	err := p.seq.Adding(ctx, p.snapshot.Path)
	if err == nil && f.create {
		err = p.createFolder(ctx, *f.lost, f.target)
	}
	if err == nil && f.lost != nil {
		err = f.lost.RestoreRights(ctx)
	}
	if err == nil && f.renamed {
		_, err = p.staged.Run(ctx, "mailbox rename", f.name, f.target)
	}
	if err != nil {
		return err
	}
	parent := p.names.Parent
	if p.Folder.IsSet() {
		parent = p.names.Name(p.names.Plain(p.Folder.Name()))
	} else if f.target == "INBOX" {
		parent = ""
	}
	for batch := range slices.Chunk(f.messages, doveadm.MessagesPerImport) {
		if err := p.source.Read(ctx, batch); err != nil { // a purge may have removed an attachment since the check
			return err
		}
		if _, err := p.live.Run(ctx, "import", append([]string{p.live.Location(p.box.Format, p.dir), parent}, doveadm.Query(batch)...)...); err != nil {
			return err
		}
	}
	if f.renamed { // its subfolders have moved with it
		_, err = p.staged.Run(ctx, "mailbox rename", f.target, f.name)
	}
	return err
}

// confirm reports the imported messages that the user can read. She may have moved some already.
func (p *dboxPlan) confirm(ctx context.Context) error {
	live, err := p.listLive(ctx, nil)
	if err != nil {
		return err
	}
	known, added := map[doveadm.Row]bool{}, map[string][]doveadm.Row{}
	for _, m := range p.before.Messages {
		known[m] = true
	}
	for _, m := range live.Messages {
		if !known[m] {
			added[m.GUID] = append(added[m.GUID], m)
		}
	}
	byFolder := map[string][]doveadm.Row{}
	for _, f := range p.folders {
		for _, m := range f.messages {
			copies := added[m.GUID]
			if len(copies) == 0 {
				p.report.fail(p.pathOf(f.target), fmt.Errorf("after 'doveadm import', Dovecot does not show the message with GUID %s; the user may have just deleted it", m.GUID))
				continue
			}
			i := max(0, slices.IndexFunc(copies, func(c doveadm.Row) bool { return c.Folder == f.target }))
			found := copies[i]
			found.Size, added[m.GUID] = m.Size, slices.Delete(copies, i, i+1)
			byFolder[found.Folder] = append(byFolder[found.Folder], found)
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(byFolder)) {
		if err := p.live.ReadRemaining(ctx, p.names.Name(folder), byFolder[folder]); err != nil {
			p.report.fail(p.pathOf(folder), fmt.Errorf("its mail is imported, but Dovecot cannot fetch it: %w", err))
			p.seq.Unconfirmed(p.snapshot.Path)
			continue
		}
		for _, m := range byFolder[folder] {
			p.report.Messages = append(p.report.Messages, File{Folder: p.pathOf(folder), Size: sizeOf(m)})
			p.seq.Confirmed++
		}
	}
	return context.Cause(ctx)
}
