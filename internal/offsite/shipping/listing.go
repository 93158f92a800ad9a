package shipping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"

	"golang.org/x/time/rate"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/ship"
)

// listedObject is small, because a location can have many millions.
type listedObject struct {
	key              objectKey
	size             uint32
	listed, recorded checksum
	visited          bool
}

// listing is the provider's view of a location, sorted by key.
type listing []listedObject

func (l listing) find(key objectKey) *listedObject {
	if i, ok := slices.BinarySearchFunc(l, key, func(o listedObject, key objectKey) int { return cmp.Compare(o.key, key) }); ok {
		return &l[i]
	}
	return nil
}

// takeListing lists a location after a backup, and adds the recorded checksums.
func takeListing(ctx context.Context, store pool.Store, file *checksumFile, log *slog.Logger) (l listing, _ error) {
	var marker objectKey
	progress := rate.Sometimes{Interval: progressInterval}
	err := pool.Each(ctx, store, func(o pool.Object) error {
		progress.Do(func() { log.Info("comparing the backup with the provider's listing", "objects", len(l)) })
		l = append(l, listedObject{key: keyOf(o.Name), size: uint32(min(o.Size, math.MaxUint32)), listed: listedChecksum(o)})
		if ship.Is(o.Name) && ship.NeededByBackups(o.Name) {
			marker = keyOf(o.Name)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the backup location: %w", err)
	}
	slices.SortFunc(l, func(a, b listedObject) int { return cmp.Compare(a.key, b.key) })
	file.each(func(key objectKey, sum checksum) {
		if o := l.find(key); o != nil {
			o.recorded = sum
		}
	})
	// The backup has just written the owner marker. If its checksums differ, the provider's
	// are not MD5, as with SSE-KMS.
	if m := l.find(marker); m == nil || m.listed != m.recorded {
		for i := range l {
			l[i].listed = 0
		}
	}
	return l, nil
}

// checksums yields the values for the next comparison. The provider's fill the gaps in the record.
func (l listing) checksums(yield func(objectKey, checksum) bool) {
	for _, o := range l {
		if sum := cmp.Or(o.recorded, o.listed); sum != 0 && !yield(o.key, sum) {
			return
		}
	}
}

// comparison is the result of comparing a backup's indexes with a listing.
type comparison struct {
	objects, checksums int64    // that the backup needs, and those of them whose checksum matches
	damaged            []string // missing objects and unreadable indexes
	differing          []string // by size or checksum
}

func (l listing) compare(ctx context.Context, store pool.Store, backups *ship.Backups, b *ship.Backup) (c comparison, err error) {
	unlisted := map[string]int64{}
	c.damaged, err = backups.EachObject(ctx, b, func(name string, size int64) {
		o := l.find(keyOf(name))
		if o == nil {
			unlisted[name] = size
		}
		if o == nil || o.visited {
			return
		}
		o.visited, c.objects = true, c.objects+1
		if known := o.listed != 0 && o.recorded != 0; known && o.listed == o.recorded {
			c.checksums++
		} else if known || size != 0 && size != int64(o.size) {
			c.differing = append(c.differing, name)
		}
	})
	if err != nil {
		return c, err
	}
	c.objects += int64(len(unlisted))
	for name, size := range unlisted { // the listing may be stale
		if err := store.Get(ctx, name, max(0, size-1), make([]byte, 1)); errors.Is(err, objstore.NotFound) || errors.Is(err, objstore.Corrupt) {
			c.damaged = append(c.damaged, name)
			break // the repair looks for every object
		} else if err != nil {
			return c, err
		}
	}
	return c, nil
}
