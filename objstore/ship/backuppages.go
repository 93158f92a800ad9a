package ship

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// errBaseDamaged restarts a backup as a full one: more objects may be missing than it has noticed.
var errBaseDamaged = errors.New("the previous backup is damaged")

// pageDraft is a page of the new catalog. It has either a name or volumes.
type pageDraft struct {
	CatalogPage
	name    string
	volumes []*volumeDraft
}

type stampedVolume struct {
	id    objstore.VolumeID
	stamp volume.Stamp
}

// findBase returns the backup whose objects the new one reuses, or an empty one. Any
// backup would be correct. It prefers the latest that is not dated in the future.
func (w *backupWriter) findBase(ctx context.Context, times []time.Time, now time.Time) (*Backup, error) {
	past := latest(times, roundUp(now)) + 1
	for _, t := range slices.Backward(slices.Concat(times[past:], times[:past])) {
		b, err := w.Get(ctx, t)
		switch {
		case errors.Is(err, objstore.Corrupt), errors.Is(err, objstore.Unsupported):
			w.opt.Full = true
		case err != nil:
			return nil, err
		case len(b.Catalog) > 0:
			return b, nil
		default: // an earlier release wrote it, and so probably all before it
			return &Backup{}, nil
		}
	}
	return &Backup{}, nil
}

// baseFailed handles an error from reading objects of the base. A full backup continues without them.
func (w *backupWriter) baseFailed(err error, names ...string) error {
	if !errors.Is(err, objstore.Corrupt) {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range names {
		w.damaged[name] = true
	}
	if w.opt.Full {
		return nil
	}
	return fmt.Errorf("%w: %w", errBaseDamaged, err)
}

// putVolumes stores the keys and small bodies of the volumes that differ from the base, and drafts the catalog.
func (w *backupWriter) putVolumes(ctx context.Context, c volume.Catalog, base *Backup) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers)
	var page []stampedVolume
	flush := func() error {
		draft, old, err := w.draftPage(ctx, page, base)
		if err != nil {
			return err
		}
		w.pages = append(w.pages, draft)
		if draft.name != "" {
			page = page[:0]
		}
		for _, v := range page {
			d, before := &volumeDraft{}, findVolume(old, v.id)
			draft.volumes = append(draft.volumes, d)
			if before.hasStamp(v.stamp) && !w.opt.Full {
				d.volumeEntry = *before
				continue
			}
			d.ID, d.Stamp = v.id, v.stamp[:]
			g.Go(func() error { return w.putVolume(ctx, catalogVolume{c, v.id}, d, before) })
		}
		page = page[:0]
		return ctx.Err()
	}
	err := c.Volumes(func(id objstore.VolumeID, stamp volume.Stamp) (err error) {
		if len(page) > 0 && pageNumber(id) != pageNumber(page[0].id) {
			err = flush()
		}
		page = append(page, stampedVolume{id, stamp})
		return err
	})
	if err == nil && len(page) > 0 {
		err = flush()
	}
	return cmp.Or(g.Wait(), err)
}

// pageDigest returns CatalogPage.Digest.
func pageDigest(vols []stampedVolume) []byte {
	var stamps []byte
	for _, v := range vols {
		stamps = append(binary.BigEndian.AppendUint32(stamps, uint32(v.id)), v.stamp[:]...)
	}
	digest := sha256.Sum256(stamps)
	return digest[:]
}

// draftPage reuses a page of the base if none of its volumes has changed. Otherwise it returns the base's entries.
func (w *backupWriter) draftPage(ctx context.Context, vols []stampedVolume, base *Backup) (*pageDraft, []volumeEntry, error) {
	draft := &pageDraft{CatalogPage: CatalogPage{Number: pageNumber(vols[0].id), Digest: pageDigest(vols)}}
	i, ok := base.findPage(draft.Number)
	if !ok {
		return draft, nil, nil
	}
	if bytes.Equal(base.Catalog[i].Digest, draft.Digest) && !w.opt.Full {
		return &pageDraft{CatalogPage: base.Catalog[i], name: base.Parts[i]}, nil, nil
	}
	old, err := w.page(ctx, base.Parts[i])
	return draft, old, w.baseFailed(err, base.Parts[i])
}

// putCatalog stores the drafted pages, once the pooled chunks are copied. It removes
// the chunks that the pages list from w.copied.
func (w *backupWriter) putCatalog(ctx context.Context) error {
	var names []string
	for _, p := range w.pages {
		if p.name == "" {
			if err := w.putPage(ctx, p); err != nil {
				return err
			}
		}
		names, w.backup.Catalog = append(names, p.name), append(w.backup.Catalog, p.CatalogPage)
		w.backup.Bytes += p.Bytes
	}
	w.backup.Parts = append(names, w.backup.Parts...)
	return nil
}

func (w *backupWriter) putPage(ctx context.Context, p *pageDraft) error {
	entries, err := fetchAll(ctx, p.volumes, w.finishVolume)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if p.Bytes += e.Bytes; len(e.Stamp) == 0 {
			p.Digest = nil
		}
	}
	content, err := json.Marshal(entries)
	if err != nil {
		return err
	}
	p.name, p.volumes = w.sealer.contentName(pagePrefix, volumeLabel, content), nil
	size, err := w.put(ctx, p.name, func() ([]byte, error) { return content, nil })
	p.Bytes += size
	return err
}
