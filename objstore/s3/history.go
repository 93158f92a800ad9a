package s3

import (
	"context"
	"slices"

	"pillarbox/objstore"
)

// history holds all versions of one key.
type history struct {
	cur      *version   // has the key's name; nil if no version has
	versions []*version // newest first, including cur and delete markers
	// obsolete are names that an interrupted change left below versionsDir: second
	// names of a version, and null versions that were replaced. They are never served.
	obsolete []*version
}

// readHistory reads a key's versions. The result is consistent only under the key's lock.
func (b *bucket) readHistory(ctx context.Context, key string) (h history, err error) {
	if h.cur, err = b.current(ctx, key); err != nil {
		return h, err
	}
	list, err := b.earlier(ctx, key)
	if err != nil {
		return h, err
	}
	if h.cur != nil {
		list = slices.Insert(list, 0, h.cur)
	}
	seen, nullReplaced := map[objstore.Ino]bool{}, false
	for _, v := range list {
		// A file written through the mount has no recorded version and replaces nothing.
		replacesNull := v.Version != "" && isNull(v.Version)
		if v != h.cur {
			v.Version = v.name
		}
		if seen[v.attr.Ino] || nullReplaced && isNull(v.Version) {
			h.obsolete = append(h.obsolete, v)
			continue
		}
		seen[v.attr.Ino], nullReplaced = true, nullReplaced || replacesNull
		v.latest = len(h.versions) == 0
		h.versions = append(h.versions, v)
	}
	return h, nil
}

// snapshot reads a key's versions consistently, without holding its lock.
// It takes the lock only if the key changes during the read.
func (b *bucket) snapshot(ctx context.Context, key string) (history, error) {
	if !b.versioned() {
		return b.readHistory(ctx, key)
	}
	before, err := b.stampOf(ctx, key)
	if err != nil {
		return history{}, err
	}
	h, err := b.readHistory(ctx, key)
	if err != nil {
		return h, err
	}
	after, err := b.stampOf(ctx, key)
	if err != nil || before == after && (h.cur == nil && after.cur == 0 || h.cur != nil && h.cur.attr.Ino == after.cur) {
		return h, err
	}
	err = b.withKey(ctx, key, func(ctx context.Context) (err error) {
		h, err = b.readHistory(ctx, key)
		return err
	})
	return h, err
}

// stamp changes whenever a key's versions do.
type stamp struct {
	cur, dir objstore.Ino
	ctime    int64 // of dir
}

func (b *bucket) stampOf(ctx context.Context, key string) (stamp, error) {
	dir, ok, err := walk(ctx, b.ns, b.dir, versionsPath(key))
	if err != nil {
		return stamp{}, err
	}
	if !ok {
		dir = place{}
	}
	cur, err := b.find(ctx, key)
	return stamp{cur.attr.Ino, dir.attr.Ino, dir.attr.Ctime}, err
}

// newest returns the latest version or delete marker, or nil.
func (h history) newest() *version {
	if len(h.versions) == 0 {
		return nil
	}
	return h.versions[0]
}

// byID returns the version with a public ID, or nil.
func (h history) byID(id string) *version {
	if i := slices.IndexFunc(h.versions, func(v *version) bool { return v.id() == id }); i >= 0 {
		return h.versions[i]
	}
	return nil
}

// byID finds a version by its public ID. It returns nil if there is none.
func (b *bucket) byID(ctx context.Context, key, id string) (*version, error) {
	cur, err := b.current(ctx, key)
	if err != nil || cur != nil && cur.id() == id {
		return cur, err
	}
	h, err := b.snapshot(ctx, key)
	return h.byID(id), err
}

// latest finds the newest version, which may be a delete marker. It returns nil if there is none.
func (b *bucket) latest(ctx context.Context, key string) (*version, error) {
	cur, err := b.current(ctx, key)
	if err != nil || cur != nil || !b.versioned() {
		return cur, err
	}
	h, err := b.snapshot(ctx, key)
	return h.newest(), err
}

// newestLocked is latest for a caller that holds the key's lock and has read cur.
func (b *bucket) newestLocked(ctx context.Context, key string, cur *version) (*version, error) {
	if cur != nil {
		return cur, nil
	}
	h, err := b.readHistory(ctx, key)
	return h.newest(), err
}
