package retained

import (
	"crypto/sha256"
	"encoding/binary"
	"sort"

	"pillarbox/objstore"
)

// Digest identifies the entries of a Block.
type Digest [sha256.Size]byte

// Block describes a client's entries in a range of cookies. The range begins after the previous
// block, or at the start of the page. A change of one name therefore affects no other block.
type Block struct {
	Last   uint64 // the cookie that ends the range
	Digest Digest
}

// OmitBlocks is the leader's side of a PageOffer. It reports for each block whether the page has
// exactly those entries in its range, and returns the rest of the page.
func OmitBlocks(page []objstore.DirEntry, blocks []Block) (rest []objstore.DirEntry, omitted []bool) {
	if len(blocks) == 0 {
		return page, nil
	}
	d := digester{attrs: true} // the page has them only on request
	for _, b := range blocks {
		n := countUpTo(page, b.Last)
		same := d.sum(page[:n]) == b.Digest
		if !same {
			rest = append(rest, page[:n]...)
		}
		page, omitted = page[n:], append(omitted, same)
	}
	return append(rest, page...), omitted
}

// countUpTo returns how many entries of a sorted list have at most the given cookie.
func countUpTo(list []objstore.DirEntry, cookie uint64) int {
	return sort.Search(len(list), func(i int) bool { return list[i].Cookie > cookie })
}

// digester hashes an unambiguous encoding of entries. The hash must resist collisions, because
// users choose the names. The encoding is part of the protocol.
type digester struct {
	attrs bool
	buf   []byte
}

func (d *digester) sum(entries []objstore.DirEntry) Digest {
	d.buf = d.buf[:0]
	for _, e := range entries {
		withAttr := d.attrs && e.Attr != nil
		d.add(e.Cookie, uint64(e.Ino), uint64(e.Type), bit(withAttr), uint64(len(e.Name)))
		d.buf = append(d.buf, e.Name...)
		if a := e.Attr; withAttr {
			d.add(uint64(a.Ino), uint64(a.Mode), uint64(a.Nlink), uint64(a.Uid), uint64(a.Gid), uint64(a.Rdev), a.Size, a.Blocks)
			d.add(uint64(a.Atime), uint64(a.Mtime), uint64(a.Ctime), uint64(a.Parent), bit(a.HasXattr))
		}
	}
	return sha256.Sum256(d.buf)
}

func (d *digester) add(numbers ...uint64) {
	for _, n := range numbers {
		d.buf = binary.AppendUvarint(d.buf, n)
	}
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
