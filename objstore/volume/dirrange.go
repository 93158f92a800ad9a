package volume

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"pillarbox/objstore"
)

// rangeXattrBytes ends a page early, so that large attributes cannot exceed a message.
const rangeXattrBytes = 1 << 20

// ReadDirRange reads a page as objstore.RangeReader specifies. NotDir, Stale, Invalid.
func ReadDirRange(v View, r objstore.DirRange) (objstore.DirPage, error) {
	page, err := readDirRange(v, r)
	if err != nil {
		return objstore.DirPage{}, fmt.Errorf("list %v from %q: %w", r.Dir, r.From, err)
	}
	return page, nil
}

func readDirRange(v View, r objstore.DirRange) (page objstore.DirPage, err error) {
	if r.Limit < 1 || r.Limit > objstore.MaxRangeEntries {
		return page, objstore.Invalid
	}
	var in inode
	if err := readInode(v, r.Dir, &in); err != nil {
		return page, err
	}
	if !in.IsDir() {
		return page, objstore.NotDir
	}
	r.From = max(r.From, r.Prefix)
	s := rangeScan{r: r}
	if err := s.run(v); err != nil {
		return page, err
	}
	size := 0
	for i := range s.sorted {
		if page.More = i == r.Limit || size >= rangeXattrBytes; page.More {
			break
		}
		value, err := fillRangeEntry(v, r, &s.sorted[i])
		if err != nil {
			return page, err
		}
		page.Entries, page.Xattrs = s.sorted[:i+1], append(page.Xattrs, value)
		size += len(value)
	}
	return page, nil
}

// fillRangeEntry sets the attributes of an entry and returns its extended attribute.
func fillRangeEntry(v View, r objstore.DirRange, e *objstore.DirEntry) ([]byte, error) {
	if err := fillAttr(v, r.Dir, e); err != nil || r.Xattr == "" || e.Attr == nil || !e.Attr.HasXattr {
		return nil, err
	}
	value, err := getXattr(v, e.Ino, r.Xattr)
	if errors.Is(err, objstore.NoAttr) {
		return nil, nil
	}
	return slices.Clone(value), err
}

// rangeScan turns the database's name order into the order of a DirRange. In path
// order, the directory "a" is stored before "a-b" but sorts after it.
type rangeScan struct {
	r      objstore.DirRange
	sorted []objstore.DirEntry // complete once it exceeds the limit
	// deferred holds the entries whose turn has not come. Each name is a prefix of
	// the next, so the last one sorts first.
	deferred []objstore.DirEntry
}

func (s *rangeScan) run(v View) error {
	from := s.r.From
	// Find the entries that are stored at or before From but do not sort before it.
	for n := 1; n <= min(len(from), objstore.MaxName); n++ {
		if n < len(from) && (!s.r.PathOrder || from[n] > '/') {
			continue
		}
		d, ok, err := getEntry(v, nil, s.r.Dir, from[:n])
		if err != nil {
			return err
		}
		if ok {
			s.add(from[:n], d)
		}
	}
	var corruption error
	prefix, after := appendNameKey(nil, kDirent, s.r.Dir, s.r.Prefix), appendNameKey(nil, kDirent, s.r.Dir, from)
	err := v.Scan(prefix, after, func(key, value []byte) bool {
		var d dirent
		if d, corruption = decodeDirent(key, value); corruption != nil {
			return false
		}
		s.add(string(key[inoKeyLen:]), d)
		return len(s.sorted) <= s.r.Limit
	})
	slices.Reverse(s.deferred)
	s.sorted = append(s.sorted, s.deferred...)
	return errors.Join(err, corruption)
}

// add takes the next entry in name order.
func (s *rangeScan) add(name string, d dirent) {
	e := objstore.DirEntry{Name: name, Ino: d.ino, Type: d.typ, Cookie: d.cookie}
	key := s.r.SortKey(e)
	if key < s.r.From || !strings.HasPrefix(key, s.r.Prefix) {
		return
	}
	for n := len(s.deferred); n > 0 && s.r.SortKey(s.deferred[n-1]) < key; n-- {
		s.sorted, s.deferred = append(s.sorted, s.deferred[n-1]), s.deferred[:n-1]
	}
	s.deferred = append(s.deferred, e)
}
