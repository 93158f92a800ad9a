package objects

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"iter"
	"strings"
	"unicode/utf8"

	"pillarbox/objstore"
	"pillarbox/objstore/s3/internal/budget"
)

// Listings go through a bucket in the order of keys, which is not that of names:
// below the directory "a" keys begin with "a/", which comes after "a-b". Two
// walks are merged, that of the paths and that of the odd keys; a listing of
// versions merges a third.

// Walker yields what is in a tree, in the order of keys. A part that cannot
// matter is not read.
type Walker struct {
	Ctx    context.Context
	Bucket *Bucket
	Prefix string
	After  string // keys up to this one are not wanted
	From   string // nor those before this one
	Skip   string // nor those that begin with this; empty: none
	Page   Page   // groups the keys and sizes the reads; may be zero
	Hashes bool   // List reads the files that lack an ETag
	Err    error

	namesAccounts bool // an unavailable account may be yielded as a key without a place
}

// wanted says whether any key that begins with p can be.
func (w *Walker) wanted(p string) bool {
	if !strings.HasPrefix(p, w.Prefix) && !strings.HasPrefix(w.Prefix, p) {
		return false
	}
	if p <= w.After && !strings.HasPrefix(w.After, p) || p < w.From && !strings.HasPrefix(w.From, p) {
		return false
	}
	return w.Skip == "" || !strings.HasPrefix(p, w.Skip)
}

// hit says whether a key is.
func (w *Walker) hit(key string) bool {
	return strings.HasPrefix(key, w.Prefix) && key > w.After && key >= w.From && (w.Skip == "" || !strings.HasPrefix(key, w.Skip))
}

// seek returns a lower bound for the wanted keys at or after key. ok is false if there are none.
func (w *Walker) seek(key string) (_ string, ok bool) {
	key = max(key, w.Prefix, w.After, w.From)
	if w.Skip != "" && strings.HasPrefix(key, w.Skip) {
		end := []byte(w.Skip)
		for len(end) > 0 && end[len(end)-1] == 0xff {
			end = end[:len(end)-1]
		}
		if len(end) == 0 {
			return "", false
		}
		end[len(end)-1]++
		key = string(end)
	}
	return key, strings.HasPrefix(key, w.Prefix)
}

// found is one key and what has it.
type found struct {
	Key   string
	place place
	// record is the value of objectAttr if it came with the directory entry.
	record []byte
}

// LoadFound is load for a key from a walker. It usually needs no request.
func (b *Bucket) LoadFound(ctx context.Context, f found) (*Version, error) {
	v := &Version{Key: f.Key, place: f.place, Latest: true}
	// A record without a current ETag is about to be rewritten, so it is read again.
	if json.Unmarshal(f.record, &v.Object) != nil || v.ETag == "" || isFile(&v.Attr) && (v.Size != v.Attr.Size || v.Mtime != v.Attr.Mtime) {
		return b.load(ctx, f.Key, f.place)
	}
	return b.finishLoad(ctx, v)
}

// layout maps keys to the names in one kind of tree.
type layout struct {
	pathOrder bool
	// bound returns a sort key that is at most that of the entry leading to a key,
	// and a prefix of it. The key is relative to the directory.
	bound func(key string) string
	// part returns the piece of a key that an entry stands for.
	part func(e objstore.DirEntry) (string, bool)
}

func pathLayout() layout {
	return layout{
		pathOrder: true,
		bound: func(key string) string {
			if i := strings.IndexByte(key, '/'); i >= 0 {
				key = key[:i+1]
			}
			return key[:min(len(key), objstore.MaxName+1)]
		},
		part: func(e objstore.DirEntry) (string, bool) {
			if e.Type == objstore.ModeDir {
				return e.Name + "/", utf8.ValidString(e.Name)
			}
			return e.Name, e.Type == objstore.ModeRegular && utf8.ValidString(e.Name)
		},
	}
}

func oddLayout() layout {
	return layout{
		bound: func(key string) string { return hex.EncodeToString([]byte(key[:min(len(key), PieceLen)])) },
		part: func(e objstore.DirEntry) (string, bool) {
			piece, err := hex.DecodeString(strings.TrimSuffix(e.Name, "+"))
			return string(piece), err == nil
		},
	}
}

// entry is a directory entry with the key, or the start of the keys, that it stands for.
type entry struct {
	objstore.DirEntry
	key       string
	record    []byte // the value of objectAttr; empty if it has none
	hasRecord bool   // whether record was read
}

const (
	// defaultBatch is the size of a directory's first read if the page size is unknown.
	defaultBatch = 16
	// batchGrowth is the size of a later read, as a multiple of the entries that
	// the previous one contributed. Reads thus shrink while most keys are skipped.
	batchGrowth = 4
)

// firstBatch returns how many entries to read first from the directory at path.
func (w *Walker) firstBatch(path string) int {
	if _, grouped := w.Page.Group(path); grouped {
		return 1 // any key shows that the common prefix exists
	}
	if w.Page.Max == 0 {
		return defaultBatch
	}
	return w.Page.Max + 2 // with the marker, and the key that shows truncation
}

// entries yields the entries of a directory that can lead to wanted keys, in key order.
// The keys below the directory begin with path.
func (w *Walker) entries(dir objstore.Ino, path string, l layout) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		r := objstore.DirRange{Dir: dir, PathOrder: l.pathOrder, Xattr: ObjectAttr}
		if rest, ok := strings.CutPrefix(w.Prefix, path); ok {
			r.Prefix = l.bound(rest)
		}
		held := 0
		defer func() { budget.Release(w.Ctx, held) }()
		for position, batch := path, w.firstBatch(path); ; {
			next, ok := w.seek(position)
			rest, below := strings.CutPrefix(next, path)
			if !ok || !below {
				return
			}
			r.From, r.Limit = max(r.From, l.bound(rest)), min(batch, objstore.MaxRangeEntries)
			read, err := readRange(w.Ctx, w.Bucket.NS, r)
			if size := pageMemory(read); err == nil && size > held {
				if err = budget.Reserve(w.Ctx, size-held); err == nil {
					held = size
				}
			}
			if err != nil {
				if !IsGone(err) {
					w.Err = err
				}
				return
			}
			used := 0
			for i, e := range read.Entries {
				part, ok := l.part(e)
				if ok {
					position = path + part
				}
				if ok && !w.wanted(position) {
					continue
				}
				used++
				found := entry{DirEntry: e, key: position}
				if read.Xattrs != nil && e.Attr != nil {
					found.record, found.hasRecord = read.Xattrs[i], true
				}
				if ok && (!yield(found) || w.Err != nil) {
					return
				}
			}
			if !read.More {
				return
			}
			r.From, batch = r.SortKey(read.Entries[len(read.Entries)-1])+"\x00", batchGrowth*max(used, 1)
		}
	}
}

// offer yields an entry of dir unless it is gone, and reports whether the walk continues.
func (w *Walker) offer(dir objstore.Ino, e entry, yield func(found) bool) bool {
	if e.Attr == nil { // in another volume, or changed during the read
		a, err := w.Bucket.NS.GetAttr(w.Ctx, e.Ino)
		if IsGone(err) {
			return true
		}
		if err != nil {
			w.Err = err
			return false
		}
		e.Attr = &a
	}
	return yield(found{e.key, place{dir, e.Name, *e.Attr}, e.record})
}

// paths yields the objects that have paths.
func (w *Walker) paths() iter.Seq[found] {
	return func(yield func(found) bool) { w.walkPaths(w.Bucket.Dir, "", yield) }
}

func (w *Walker) walkPaths(dir objstore.Ino, path string, yield func(found) bool) bool {
	if name, passes := w.passesThrough(path); passes && dir.Volume() != objstore.RootVolume {
		return w.walkThrough(dir, path, name, yield)
	}
	for e := range w.entries(dir, path, pathLayout()) {
		if path == "" && e.Name == SysDir || len(e.key) > MaxKey {
			continue
		}
		if w.isUnavailablePrefix(e) {
			if !yield(found{Key: e.key}) {
				return false
			}
			continue
		}
		isDir := e.Type == objstore.ModeDir
		if w.hit(e.key) && (!isDir || w.isObject(e)) && !w.offer(dir, e, yield) {
			return false
		}
		if isDir && w.Err == nil && w.wanted(e.key) && !w.walkPaths(e.Ino, e.key, yield) {
			return false
		}
	}
	return w.Err == nil
}

// passesThrough returns the subdirectory that has all wanted keys below a path, if its own key is not among them.
func (w *Walker) passesThrough(path string) (name string, _ bool) {
	rest, below := strings.CutPrefix(w.Prefix, path)
	name, beyond, _ := strings.Cut(rest, "/")
	isName := objstore.CheckName(name) == nil && utf8.ValidString(name) && path+name != SysDir
	return name, below && beyond != "" && isName
}

// walkThrough follows passesThrough. Unlike a read of the directory, the lookup is usually cached.
func (w *Walker) walkThrough(dir objstore.Ino, path, name string, yield func(found) bool) bool {
	a, err := w.Bucket.NS.Lookup(w.Ctx, dir, name)
	if err != nil && !IsGone(err) {
		w.Err = err
	}
	if key := path + name + "/"; err == nil && a.IsDir() && w.wanted(key) {
		return w.walkPaths(a.Ino, key, yield)
	}
	return w.Err == nil
}

// isUnavailablePrefix reports whether e is an unavailable account of which the listing needs only the name.
func (w *Walker) isUnavailablePrefix(e entry) bool {
	if !w.namesAccounts || !e.Ino.IsVolumeRoot() {
		return false
	}
	if _, grouped := w.Page.Group(e.key); !grouped || !w.hit(e.key) {
		return false
	}
	_, err := w.Bucket.NS.GetAttr(w.Ctx, e.Ino)
	return errors.Is(err, objstore.Unavailable)
}

// isObject reports whether a directory was uploaded as an object.
func (w *Walker) isObject(e entry) bool {
	if e.hasRecord || e.Attr != nil && !e.Attr.HasXattr {
		return len(e.record) > 0
	}
	_, err := w.Bucket.NS.GetXattr(w.Ctx, e.Ino, ObjectAttr)
	if err != nil && !errors.Is(err, objstore.NoAttr) && !IsGone(err) {
		w.Err = err
	}
	return err == nil
}

// odd yields what is below a directory of sysDir that is laid out as oddPath
// has it: files, or with dirs set the directories that end a path.
func (w *Walker) odd(top string, dirs bool) iter.Seq[found] {
	return func(yield func(found) bool) {
		p, _, err := walk(w.Ctx, w.Bucket.NS, w.Bucket.Dir, []string{SysDir, top})
		if err != nil {
			w.Err = err
		}
		if err == nil && p.exists() && p.Attr.IsDir() {
			w.walkOdd(p.Attr.Ino, "", dirs, yield)
		}
	}
}

func (w *Walker) walkOdd(dir objstore.Ino, path string, dirs bool, yield func(found) bool) bool {
	for e := range w.entries(dir, path, oddLayout()) {
		if strings.HasSuffix(e.Name, "+") {
			if !w.walkOdd(e.Ino, e.key, dirs, yield) {
				return false
			}
		} else if (e.Type == objstore.ModeDir) == dirs && w.hit(e.key) && !w.offer(dir, e, yield) {
			return false
		}
	}
	return w.Err == nil
}

// merge yields two sequences in the order of keys; where both have a key, the
// first's.
func merge(a, b iter.Seq[found]) iter.Seq[found] {
	return func(yield func(found) bool) {
		next, stop := iter.Pull(b)
		defer stop()
		o, more := next()
		for f := range a {
			for more && o.Key < f.Key {
				if !yield(o) {
					return
				}
				o, more = next()
			}
			if more && o.Key == f.Key {
				o, more = next()
			}
			if !yield(f) {
				return
			}
		}
		for ; more; o, more = next() {
			if !yield(o) {
				return
			}
		}
	}
}

// Keys yields all current objects.
func (w *Walker) Keys() iter.Seq[found] { return merge(w.paths(), w.odd(oddDir, false)) }

// EntryMemory is the memory of a directory entry, or of an entry of a listing without its name.
const EntryMemory = 384

func pageMemory(p objstore.DirPage) int {
	n := len(p.Entries) * EntryMemory
	for _, record := range p.Xattrs {
		n += len(record)
	}
	return n
}

// ReserveEntry reserves the memory of an entry of a listing, and of its encoded form.
func ReserveEntry(ctx context.Context, text string) error {
	return budget.Reserve(ctx, 2*EntryMemory+5*len(text))
}
