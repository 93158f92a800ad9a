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
	err := c.Volumes(func(id objstore.VolumeID, stamp volume.Stamp) error {
		w.draft(volumeEntry{ID: id, Stamp: stamp[:]})
		return nil
	})
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers)
	for _, p := range w.pages {
		var old []volumeEntry
		if i, ok := base.findPage(p.Number); ok && bytes.Equal(base.Catalog[i].Digest, p.digest()) && !w.opt.Full {
			*p = pageDraft{CatalogPage: base.Catalog[i], name: base.Parts[i]}
		} else if ok && err == nil {
			old, err = w.basePage(ctx, base.Parts[i])
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			break
		}
		for _, d := range p.volumes {
			if before := findVolume(old, d.ID); before.hasStamp(volume.Stamp(d.Stamp)) && !w.opt.Full {
				d.volumeEntry = *before
			} else {
				g.Go(func() error { return w.putVolume(ctx, catalogVolume{c, d.ID}, d, before) })
			}
		}
	}
	return cmp.Or(g.Wait(), err)
}

func (w *backupWriter) basePage(ctx context.Context, name string) ([]volumeEntry, error) {
	entries, err := w.page(ctx, name)
	return entries, w.baseFailed(err, name)
}

// draft adds a volume to the catalog. IDs must ascend.
func (w *backupWriter) draft(e volumeEntry) {
	if len(w.pages) == 0 || w.pages[len(w.pages)-1].Number != pageNumber(e.ID) {
		w.pages = append(w.pages, &pageDraft{CatalogPage: CatalogPage{Number: pageNumber(e.ID)}})
	}
	p := w.pages[len(w.pages)-1]
	p.volumes = append(p.volumes, &volumeDraft{volumeEntry: e})
}

// digest returns CatalogPage.Digest.
func (p *pageDraft) digest() []byte {
	var stamps []byte
	for _, v := range p.volumes {
		stamps = append(binary.BigEndian.AppendUint32(stamps, uint32(v.ID)), v.Stamp...)
	}
	digest := sha256.Sum256(stamps)
	return digest[:]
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
	p.Digest = p.digest()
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
