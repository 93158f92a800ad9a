package s3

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

// walker yields what is in a tree, in the order of keys. A part that cannot
// matter is not read.
type walker struct {
	ctx    context.Context
	b      *bucket
	prefix string
	after  string // keys up to this one are not wanted
	from   string // nor those before this one
	skip   string // nor those that begin with this; empty: none
	page   page   // groups the keys and sizes the reads; may be zero
	err    error
}

// wanted says whether any key that begins with p can be.
func (w *walker) wanted(p string) bool {
	if !strings.HasPrefix(p, w.prefix) && !strings.HasPrefix(w.prefix, p) {
		return false
	}
	if p <= w.after && !strings.HasPrefix(w.after, p) || p < w.from && !strings.HasPrefix(w.from, p) {
		return false
	}
	return w.skip == "" || !strings.HasPrefix(p, w.skip)
}

// hit says whether a key is.
func (w *walker) hit(key string) bool {
	return strings.HasPrefix(key, w.prefix) && key > w.after && key >= w.from && (w.skip == "" || !strings.HasPrefix(key, w.skip))
}

// seek returns a lower bound for the wanted keys at or after key. ok is false if there are none.
func (w *walker) seek(key string) (_ string, ok bool) {
	key = max(key, w.prefix, w.after, w.from)
	if w.skip != "" && strings.HasPrefix(key, w.skip) {
		end := []byte(w.skip)
		for len(end) > 0 && end[len(end)-1] == 0xff {
			end = end[:len(end)-1]
		}
		if len(end) == 0 {
			return "", false
		}
		end[len(end)-1]++
		key = string(end)
	}
	return key, strings.HasPrefix(key, w.prefix)
}

// found is one key and what has it.
type found struct {
	key   string
	place place
	// record is the value of objectAttr if it came with the directory entry.
	record []byte
}

// loadFound is load for a key from a walker. It usually needs no request.
func (b *bucket) loadFound(ctx context.Context, f found) (*version, error) {
	v := &version{key: f.key, place: f.place, latest: true}
	// A record without a current ETag is about to be rewritten, so it is read again.
	if json.Unmarshal(f.record, &v.object) != nil || v.ETag == "" || isFile(&v.attr) && (v.Size != v.attr.Size || v.Mtime != v.attr.Mtime) {
		return b.load(ctx, f.key, f.place)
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
		bound: func(key string) string { return hex.EncodeToString([]byte(key[:min(len(key), pieceLen)])) },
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
func (w *walker) firstBatch(path string) int {
	if _, grouped := w.page.group(path); grouped {
		return 1 // any key shows that the common prefix exists
	}
	if w.page.max == 0 {
		return defaultBatch
	}
	return w.page.max + 2 // with the marker, and the key that shows truncation
}

// entries yields the entries of a directory that can lead to wanted keys, in key order.
// The keys below the directory begin with path.
func (w *walker) entries(dir objstore.Ino, path string, l layout) iter.Seq[entry] {
	return func(yield func(entry) bool) {
		r := objstore.DirRange{Dir: dir, PathOrder: l.pathOrder, Xattr: objectAttr}
		if rest, ok := strings.CutPrefix(w.prefix, path); ok {
			r.Prefix = l.bound(rest)
		}
		held := 0
		defer func() { budget.Release(w.ctx, held) }()
		for position, batch := path, w.firstBatch(path); ; {
			next, ok := w.seek(position)
			rest, below := strings.CutPrefix(next, path)
			if !ok || !below {
				return
			}
			r.From, r.Limit = max(r.From, l.bound(rest)), min(batch, objstore.MaxRangeEntries)
			read, err := readRange(w.ctx, w.b.ns, r)
			if size := pageMemory(read); err == nil && size > held {
				if err = budget.Reserve(w.ctx, size-held); err == nil {
					held = size
				}
			}
			if err != nil {
				if !isGone(err) {
					w.err = err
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
				if ok && (!yield(found) || w.err != nil) {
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
func (w *walker) offer(dir objstore.Ino, e entry, yield func(found) bool) bool {
	if e.Attr == nil { // in another volume, or changed during the read
		a, err := w.b.ns.GetAttr(w.ctx, e.Ino)
		if isGone(err) {
			return true
		}
		if err != nil {
			w.err = err
			return false
		}
		e.Attr = &a
	}
	return yield(found{e.key, place{dir, e.Name, *e.Attr}, e.record})
}

// paths yields the objects that have paths.
func (w *walker) paths() iter.Seq[found] {
	return func(yield func(found) bool) { w.walkPaths(w.b.dir, "", yield) }
}

func (w *walker) walkPaths(dir objstore.Ino, path string, yield func(found) bool) bool {
	for e := range w.entries(dir, path, pathLayout()) {
		if path == "" && e.Name == sysDir || len(e.key) > maxKey {
			continue
		}
		isDir := e.Type == objstore.ModeDir
		if w.hit(e.key) && (!isDir || w.isObject(e)) && !w.offer(dir, e, yield) {
			return false
		}
		if isDir && w.err == nil && w.wanted(e.key) && !w.walkPaths(e.Ino, e.key, yield) {
			return false
		}
	}
	return w.err == nil
}

// isObject reports whether a directory was uploaded as an object.
func (w *walker) isObject(e entry) bool {
	if e.hasRecord || e.Attr != nil && !e.Attr.HasXattr {
		return len(e.record) > 0
	}
	_, err := w.b.ns.GetXattr(w.ctx, e.Ino, objectAttr)
	if err != nil && !errors.Is(err, objstore.NoAttr) && !isGone(err) {
		w.err = err
	}
	return err == nil
}

// odd yields what is below a directory of sysDir that is laid out as oddPath
// has it: files, or with dirs set the directories that end a path.
func (w *walker) odd(top string, dirs bool) iter.Seq[found] {
	return func(yield func(found) bool) {
		p, _, err := walk(w.ctx, w.b.ns, w.b.dir, []string{sysDir, top})
		if err != nil {
			w.err = err
		}
		if err == nil && p.exists() && p.attr.IsDir() {
			w.walkOdd(p.attr.Ino, "", dirs, yield)
		}
	}
}

func (w *walker) walkOdd(dir objstore.Ino, path string, dirs bool, yield func(found) bool) bool {
	for e := range w.entries(dir, path, oddLayout()) {
		if strings.HasSuffix(e.Name, "+") {
			if !w.walkOdd(e.Ino, e.key, dirs, yield) {
				return false
			}
		} else if (e.Type == objstore.ModeDir) == dirs && w.hit(e.key) && !w.offer(dir, e, yield) {
			return false
		}
	}
	return w.err == nil
}

// merge yields two sequences in the order of keys; where both have a key, the
// first's.
func merge(a, b iter.Seq[found]) iter.Seq[found] {
	return func(yield func(found) bool) {
		next, stop := iter.Pull(b)
		defer stop()
		o, more := next()
		for f := range a {
			for more && o.key < f.key {
				if !yield(o) {
					return
				}
				o, more = next()
			}
			if more && o.key == f.key {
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

// keys yields all current objects.
func (w *walker) keys() iter.Seq[found] { return merge(w.paths(), w.odd(oddDir, false)) }

// entryMemory is the memory of a directory entry, or of an entry of a listing without its name.
const entryMemory = 384

func pageMemory(p objstore.DirPage) int {
	n := len(p.Entries) * entryMemory
	for _, record := range p.Xattrs {
		n += len(record)
	}
	return n
}

// reserveEntry reserves the memory of an entry of a listing, and of its encoded form.
func reserveEntry(ctx context.Context, text string) error {
	return budget.Reserve(ctx, 2*entryMemory+5*len(text))
}
