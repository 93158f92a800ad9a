package s3

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

// The latest version of an object has the object's name. Earlier ones, and delete
// markers, which are empty files, have names in a directory of the key's below
// versionsDir: their version ids, which sort newest first. The version that S3
// calls null, made while the bucket kept none, has a name that ends in nullName.
//
// A change takes several steps, so it runs under the key's lock (withKey). One step
// decides what GET serves, and a version gains its new name before it loses the old
// one. An interrupted change therefore leaves only obsolete names (see history).

const nullName = "null"

// nextVersion makes the ID of a version that follows newest, which may be nil.
// The ID sorts as the newer one even if the gateways' clocks differ.
func (b *bucket) nextVersion(newest *version) string {
	at := moment()
	if newest != nil {
		name := newest.storedName()
		if n, err := strconv.ParseUint(name[:min(len(name), 16)], 16, 63); err == nil && n > 0 {
			at = max(at, math.MaxInt64-int64(n)+1)
		}
	}
	if b.suspended() {
		return versionAt(at) + nullName
	}
	return versionAt(at) + randomHex(4)
}

func (b *bucket) suspended() bool { return b.rec.Versioning == "Suspended" }

// versionAt is how the ids of versions made at a time begin.
func versionAt(nanos int64) string { return fmt.Sprintf("%016x", uint64(1<<63-1)-uint64(nanos)) }

func isNull(v string) bool { return v == "" || strings.HasSuffix(v, nullName) }

// publicVersion is a version id as S3 tells it.
func publicVersion(v string) string {
	if isNull(v) {
		return nullName
	}
	return v
}

// storedName is a version's name among the earlier ones.
func (v *version) storedName() string {
	if v.Version != "" {
		return v.Version
	}
	return versionAt(v.attr.Mtime) + nullName
}

func versionsPath(key string) []string {
	return slices.Concat([]string{sysDir, versionsDir}, oddPath(key))
}

// current is the object that has the key's name; nil: none has.
func (b *bucket) current(ctx context.Context, key string) (*version, error) {
	for range maxTries {
		p, err := b.find(ctx, key)
		if err != nil || !p.exists() {
			return nil, err
		}
		v, err := b.load(ctx, key, p)
		if errors.Is(err, errMail) {
			return nil, nil
		}
		if isGone(err) { // replaced between the two looks
			continue
		}
		return v, err
	}
	return nil, fmt.Errorf("object %s/%s changes all the time: %w", b.name, key, objstore.Unavailable)
}

// earlier lists the key's versions below versionsDir, newest first.
func (b *bucket) earlier(ctx context.Context, key string) ([]*version, error) {
	p, _, err := walk(ctx, b.ns, b.dir, versionsPath(key))
	if err != nil || !p.exists() {
		return nil, err
	}
	var list []*version
	err = readDir(ctx, b.ns, p.attr.Ino, true, func(e objstore.DirEntry) bool {
		if e.Type == objstore.ModeRegular && e.Attr != nil {
			list = append(list, &version{key: key, place: place{p.attr.Ino, e.Name, *e.Attr}})
		}
		return true
	})
	if isGone(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(x, y *version) int { return strings.Compare(x.name, y.name) })
	out, held := list[:0], 0
	defer func() { budget.Release(ctx, held) }()
	for _, v := range list {
		full, err := b.load(ctx, key, v.place)
		if isGone(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if err := budget.Reserve(ctx, full.footprint()); err != nil {
			return nil, err
		}
		out, held = append(out, full), held+full.footprint()
	}
	return out, nil
}

// archive gives a version that is about to lose the key's name one among the
// earlier ones.
func (b *bucket) archive(ctx context.Context, v *version) error {
	dir, err := b.versionsOf(ctx, v.key)
	if err != nil {
		return err
	}
	_, err = b.ns.Link(ctx, objstore.Link{Ino: v.attr.Ino, Parent: dir, Name: v.storedName()})
	if errors.Is(err, objstore.Exist) {
		return nil // left by an interrupted change
	}
	return err
}

// versionsOf makes the directory of a key's earlier versions.
func (b *bucket) versionsOf(ctx context.Context, key string) (objstore.Ino, error) {
	dir, ok, err := makePath(ctx, b.ns, b.dir, versionsPath(key), true)
	if err == nil && !ok {
		err = fmt.Errorf("versions of %s/%s: %w", b.name, key, objstore.NotDir)
	}
	return dir, err
}

// retire archives cur, which may be nil, unless a new null version replaces it.
func (b *bucket) retire(ctx context.Context, cur *version) error {
	if cur == nil || b.suspended() && isNull(cur.Version) {
		return nil
	}
	return b.archive(ctx, cur)
}

// tidy removes a key's obsolete names and returns its versions. The caller holds the key's lock.
func (b *bucket) tidy(ctx context.Context, key string) (history, error) {
	h, err := b.readHistory(ctx, key)
	if err != nil {
		return h, err
	}
	for _, v := range h.obsolete {
		if err := b.unarchive(ctx, v); err != nil {
			return h, err
		}
	}
	return h, nil
}

// dropReplacedNull removes the previous null version after a new one was stored.
func (b *bucket) dropReplacedNull(ctx context.Context, key string) error {
	if !b.suspended() {
		return nil
	}
	_, err := b.tidy(ctx, key)
	return err
}

// mark puts a delete marker before the key's versions and takes its name away.
// The caller holds the key's lock.
func (b *bucket) mark(ctx context.Context, key, owner string, check func(newest *version) error) (*version, error) {
	m := &version{key: key, latest: true, object: object{Marker: true, Owner: owner}}
	err := b.retry(key, func() error {
		cur, err := b.current(ctx, key)
		if err != nil {
			return err
		}
		if m.attr.Ino == 0 {
			newest, err := b.newestLocked(ctx, key, cur)
			if err != nil {
				return err
			}
			if err := check(newest); err != nil {
				return err
			}
			m.Version = b.nextVersion(newest)
		}
		if err := b.retire(ctx, cur); err != nil {
			return err
		}
		if m.attr.Ino == 0 {
			if err := b.putMarker(ctx, m); err != nil {
				return err
			}
		}
		if cur == nil {
			return nil
		}
		return b.removeOnly(ctx, cur)
	})
	if err != nil {
		return nil, err
	}
	return m, b.dropReplacedNull(ctx, key)
}

// retry repeats a step that lost a race against the mount, or against the removal
// of an empty directory by a request for another key.
func (b *bucket) retry(key string, step func() error) error {
	for range maxTries {
		if err := step(); !errors.Is(err, objstore.Exist) && !isGone(err) {
			return err
		}
	}
	return errBusy(b, key)
}

func errBusy(b *bucket, key string) error {
	return fmt.Errorf("object %s/%s changes all the time: %w", b.name, key, objstore.Unavailable)
}

// putMarker makes the file of a delete marker.
func (b *bucket) putMarker(ctx context.Context, m *version) error {
	dir, err := b.versionsOf(ctx, m.key)
	if err != nil {
		return err
	}
	a, f, err := b.create(ctx, dir)
	if err != nil {
		return err
	}
	defer f.Release()
	m.Mtime = a.Mtime
	if err := writeRecord(ctx, b.ns, a.Ino, objectAttr, &m.object); err != nil {
		return err
	}
	if a, err = b.ns.Link(ctx, objstore.Link{Ino: a.Ino, Parent: dir, Name: m.Version}); err != nil {
		return err
	}
	m.place = place{dir, m.Version, a}
	return nil
}

// removeVersion removes one version permanently. If it was the latest, the one before
// it becomes the latest. The caller holds the key's lock.
func (b *bucket) removeVersion(ctx context.Context, v *version) error {
	defer b.prune(ctx, versionsPath(v.key))
	if !v.latest && !isNull(v.Version) { // no obsolete name depends on it
		return b.unarchive(ctx, v)
	}
	return b.retry(v.key, func() error {
		h, err := b.tidy(ctx, v.key)
		if err != nil {
			return err
		}
		switch i := slices.IndexFunc(h.versions, func(e *version) bool { return e.attr.Ino == v.attr.Ino }); {
		case i < 0:
			return nil
		case i == 0 && len(h.versions) > 1 && !h.versions[1].Marker:
			return b.promote(ctx, h)
		case h.versions[i] == h.cur:
			return b.removeOnly(ctx, h.cur)
		default:
			return b.unarchive(ctx, h.versions[i])
		}
	})
}

// promote replaces the latest version or delete marker with the version before it.
func (b *bucket) promote(ctx context.Context, h history) (err error) {
	top, next := h.versions[0], h.versions[1]
	p := top.place
	if top != h.cur {
		if p, err = b.locate(ctx, top.key); err != nil {
			return err
		}
		p.attr.Ino = 0 // never replace a file that appeared meanwhile
	}
	if _, err := b.ns.Link(ctx, objstore.Link{Ino: next.attr.Ino, Parent: p.dir, Name: p.name, Over: p.attr.Ino}); err != nil {
		return err
	}
	if top != h.cur {
		if err := b.unarchive(ctx, top); err != nil {
			return err
		}
	}
	return b.unarchive(ctx, next)
}

func (b *bucket) unarchive(ctx context.Context, v *version) error {
	err := b.ns.Remove(ctx, objstore.Remove{Parent: v.dir, Name: v.name, Only: v.attr.Ino})
	if isGone(err) {
		return nil
	}
	return err
}

// create makes a file without a name in a directory's volume, of the owner that
// the directory has.
func (b *bucket) create(ctx context.Context, dir objstore.Ino) (objstore.Attr, File, error) {
	d, err := b.ns.GetAttr(ctx, dir)
	if err != nil {
		return d, nil, err
	}
	return b.ns.Create(ctx, objstore.Create{Parent: dir, Mode: objstore.ModeRegular | 0o600, Uid: d.Uid, Gid: d.Gid})
}
