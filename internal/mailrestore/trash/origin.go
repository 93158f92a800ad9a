package trash

import (
	"context"
	"fmt"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// origin implements Origin for the trash of one volume.
type origin struct {
	*merge.Plan // set by Present
	of          *restorer
	tree        *tree

	twins        twins
	replacements mailmerge.Replacements
	otherNames   map[*merge.File][]*merge.File // leave the trash when the file returns
}

// WasSubscribed cannot know, because Dovecot replaces the file. It subscribes the folders that a mail program has deleted.
func (*origin) WasSubscribed(ctx context.Context, p *merge.Plan, d *merge.Dir, _ mailmerge.FolderName, _ string) (bool, error) {
	if d.ByServer {
		return true, nil
	}
	deleted, err := p.IndexDeleted(ctx, d)
	if err != nil {
		return false, fmt.Errorf("read the index in %q: %w", d.Path, err)
	}
	return deleted, nil
}

func (p *origin) Quota(ctx context.Context) (quota.Amount, error) {
	q, err := p.Sequence.Quotas(ctx, objstore.VolumeRoot(p.tree.Volume))
	return q.Own, err
}

// returned chooses the entries that leave the trash because a file has returned.
func (p *origin) returned(f *merge.File) {
	if f.Overwritten != nil && !f.HasEdits { // an entry that stays needs its earlier texts
		for _, text := range f.Overwritten.Returned() {
			p.of.gone.file(text)
		}
	}
	if f.IsEarlierText {
		return
	}
	if !p.To.KeepsFolders() {
		p.of.gone.file(f)
		return
	}
	for _, other := range p.otherNames[f] {
		p.of.gone.file(other)
	}
	for _, twin := range p.twins.finish(f) {
		p.of.gone.returned(twin)
	}
}

// Commit takes the entries out of the trash. It marks those that a hold keeps there.
func (p *origin) Commit(ctx context.Context, files []*merge.File, dirs []*merge.Dir) error {
	for _, d := range dirs {
		p.of.gone.finish(d)
	}
	for _, f := range files {
		if p.returned(f); !p.of.held {
			continue
		}
		if err := p.Source.MarkRestored(ctx, f.TrashID); err != nil {
			return err
		}
	}
	return p.of.gone.commit(ctx, p.of.trash)
}
