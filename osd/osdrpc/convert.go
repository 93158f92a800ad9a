package osdrpc

import (
	"fmt"
	"slices"

	"pillarbox/guard"
	"pillarbox/objstore"
	"pillarbox/osd/internal/compare"
	"pillarbox/osd/osdrpc/osdv1"
	"pillarbox/osd/replica"
)

// each converts the elements of a list. The result is nil for an empty list.
func each[From, To any](in []From, convert func(From) To) []To {
	out := slices.Grow([]To(nil), len(in))
	for _, v := range in {
		out = append(out, convert(v))
	}
	return out
}

// numbers converts a list of integers to another type.
func numbers[To, From ~int | ~uint32 | ~uint64](in []From) []To {
	return each(in, func(n From) To { return To(n) })
}

// bounded is each for a received list, which may have up to limit elements.
func bounded[From, To any](d *decoder, what string, in []From, limit int, convert func(From) To) []To {
	if !d.list(what, len(in), limit) {
		return nil
	}
	return each(in, convert)
}

// decoder turns wire types into Go's and keeps the first thing found wrong.
type decoder struct{ err error }

func (d *decoder) fail(kind objstore.Kind, format string, args ...any) {
	if d.err == nil {
		d.err = &guard.BadMessage{Err: fmt.Errorf(format+": %w", append(args, kind)...)}
	}
}

func (d *decoder) bytes(what string, b []byte, limit int, kind objstore.Kind) []byte {
	if len(b) > limit {
		d.fail(kind, "%s of %d bytes", what, len(b))
		return nil
	}
	if len(b) == 0 {
		return nil
	}
	return b
}

// name may be empty, which means something in a Create.
func (d *decoder) name(b []byte) string {
	return string(d.bytes("name", b, objstore.MaxName, objstore.NameTooLong))
}

func (d *decoder) xattrName(b []byte) string {
	return string(d.bytes("attribute name", b, objstore.MaxXattrName, objstore.NameTooLong))
}

func (d *decoder) target(b []byte) string {
	return string(d.bytes("symlink", b, objstore.MaxSymlink, objstore.NameTooLong))
}

func (d *decoder) value(b []byte) []byte {
	return d.bytes("attribute", b, objstore.MaxXattr, objstore.TooBig)
}

func (d *decoder) list(what string, n, limit int) bool {
	if n > limit {
		d.fail(objstore.Invalid, "list of %d %s", n, what)
	}
	return n <= limit
}

func (d *decoder) volume(v uint32) objstore.VolumeID {
	if v > uint32(objstore.MaxVolume) {
		d.fail(objstore.Invalid, "volume %d", v)
	}
	return objstore.VolumeID(v)
}

func (d *decoder) osd(id int64) int {
	if id < 0 || id > maxOSD {
		d.fail(objstore.Invalid, "OSD id %d", id)
	}
	return int(id)
}

func (d *decoder) inos(in []uint64, limit int) []objstore.Ino {
	return bounded(d, "inodes", in, limit, func(n uint64) objstore.Ino { return objstore.Ino(n) })
}

func chunkToWire(id objstore.ChunkID) *osdv1.ChunkID {
	return &osdv1.ChunkID{Ino: uint64(id.Ino), Index: id.Index, Version: id.Version}
}

func (d *decoder) chunk(m *osdv1.ChunkID) objstore.ChunkID {
	if m == nil {
		d.fail(objstore.Invalid, "no chunk id")
	}
	return objstore.ChunkID{Ino: objstore.Ino(m.GetIno()), Index: m.GetIndex(), Version: m.GetVersion()}
}

func chunksToWire(in []objstore.ChunkID) []*osdv1.ChunkID { return each(in, chunkToWire) }

func (d *decoder) chunks(in []*osdv1.ChunkID, limit int) []objstore.ChunkID {
	return bounded(d, "chunks", in, limit, d.chunk)
}

// span checks that bytes lie within a chunk as it is stored.
func (d *decoder) span(off, n uint32) {
	if uint64(off)+uint64(n) > objstore.StoredMax {
		d.fail(objstore.Invalid, "%d bytes at %d of a chunk", n, off)
	}
}

func extentsToWire(in []objstore.Extent) []*osdv1.Extent {
	out := make([]*osdv1.Extent, len(in))
	for i, e := range in {
		out[i] = &osdv1.Extent{Off: e.Off, Len: e.Len, Kind: uint32(e.Kind), ChunkOff: e.ChunkOff, Data: e.Data}
		if e.Chunk != (objstore.ChunkID{}) {
			out[i].Chunk = chunkToWire(e.Chunk)
		}
	}
	return out
}

func (d *decoder) extents(in []*osdv1.Extent) []objstore.Extent {
	return bounded(d, "extents", in, maxList, d.extent)
}

func (d *decoder) extent(m *osdv1.Extent) objstore.Extent {
	e := objstore.Extent{Off: m.GetOff(), Len: m.GetLen(), ChunkOff: m.GetChunkOff()}
	if m.GetKind() > uint32(objstore.Pooled) {
		d.fail(objstore.Invalid, "extent of kind %d", m.GetKind())
		return e
	}
	e.Kind = objstore.ExtentKind(m.GetKind())
	if m.GetChunk() != nil {
		e.Chunk = d.chunk(m.GetChunk())
	}
	if e.Len == 0 || e.Len > objstore.ChunkSize || e.Off/objstore.ChunkSize != (e.End()-1)/objstore.ChunkSize {
		d.fail(objstore.Invalid, "extent of %d bytes at %d", e.Len, e.Off)
	}
	if uint64(e.ChunkOff)+uint64(e.Len) > objstore.ChunkSize {
		d.fail(objstore.Invalid, "extent of %d bytes at %d of a chunk", e.Len, e.ChunkOff)
	}
	limit := 0
	switch e.Kind {
	case objstore.Inline:
		limit = objstore.InlineMax
	case objstore.Resident:
		limit = objstore.ResidentMax + objstore.SealRoom
	}
	e.Data = d.bytes("data of an extent", m.GetData(), limit, objstore.Invalid)
	return e
}

func attrToWire(a *objstore.Attr) *osdv1.Attr {
	return &osdv1.Attr{
		Ino: uint64(a.Ino), Mode: a.Mode, Nlink: a.Nlink, Uid: a.Uid, Gid: a.Gid, Rdev: a.Rdev, Size: a.Size, Blocks: a.Blocks,
		Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime, Parent: uint64(a.Parent), HasXattr: a.HasXattr,
	}
}

func attrFromWire(m *osdv1.Attr) objstore.Attr {
	return objstore.Attr{
		Ino: objstore.Ino(m.GetIno()), Mode: m.GetMode(), Nlink: m.GetNlink(), Uid: m.GetUid(), Gid: m.GetGid(), Rdev: m.GetRdev(),
		Size: m.GetSize(), Blocks: m.GetBlocks(), Atime: m.GetAtime(), Mtime: m.GetMtime(), Ctime: m.GetCtime(),
		Parent: objstore.Ino(m.GetParent()), HasXattr: m.GetHasXattr(),
	}
}

func entryToWire(e objstore.DirEntry) *osdv1.DirEntry {
	m := &osdv1.DirEntry{Name: []byte(e.Name), Ino: uint64(e.Ino), Type: e.Type, Cookie: e.Cookie}
	if e.Attr != nil {
		m.Attr = attrToWire(e.Attr)
	}
	return m
}

func (d *decoder) entry(m *osdv1.DirEntry) objstore.DirEntry {
	e := objstore.DirEntry{Name: d.name(m.GetName()), Ino: objstore.Ino(m.GetIno()), Type: m.GetType(), Cookie: m.GetCookie()}
	if m.GetAttr() != nil {
		a := attrFromWire(m.GetAttr())
		e.Attr = &a
	}
	return e
}

func resultToWire(r *objstore.Result) *osdv1.Result {
	m := &osdv1.Result{Attr: attrToWire(&r.Attr), Orphan: uint64(r.Orphan), Index: r.Index, Over: uint64(r.Over), Own: r.Own, Next: r.Next}
	m.Dir, m.Occupied = uint64(r.Dir), r.Occupied
	for i := range r.Dirs {
		if r.Dirs[i].Ino != 0 {
			m.Dirs = append(m.Dirs, attrToWire(&r.Dirs[i]))
		}
	}
	m.Chunks = chunksToWire(r.Chunks)
	return m
}

func (d *decoder) result(m *osdv1.Result) objstore.Result {
	r := objstore.Result{Attr: attrFromWire(m.GetAttr()), Orphan: objstore.Ino(m.GetOrphan()), Chunks: d.chunks(m.GetChunks(), maxList), Index: m.GetIndex(), Over: objstore.Ino(m.GetOver()), Own: m.GetOwn(), Next: m.GetNext()}
	r.Dir, r.Occupied = objstore.Ino(m.GetDir()), m.GetOccupied()
	for i, a := range m.GetDirs()[:min(len(m.GetDirs()), len(r.Dirs))] {
		r.Dirs[i] = attrFromWire(a)
	}
	return r
}

func requestToWire(r objstore.Request) *osdv1.Request {
	return &osdv1.Request{Session: r.Session, Seq: r.Seq, Ack: r.Ack, Made: r.Made, Borrow: r.Borrow}
}

func requestFromWire(m *osdv1.Request) objstore.Request {
	return objstore.Request{Session: m.GetSession(), Seq: m.GetSeq(), Ack: m.GetAck(), Made: m.GetMade(), Borrow: m.GetBorrow()}
}

func (d *decoder) promise(p uint32) objstore.Promise {
	if p > uint32(objstore.Committed) {
		d.fail(objstore.Invalid, "promise %d", p)
	}
	return objstore.Promise(p)
}

func raftToWire(ms []replica.RaftMessage) *osdv1.RaftBatch {
	out := make([]*osdv1.RaftMessage, len(ms))
	for i, m := range ms {
		out[i] = &osdv1.RaftMessage{Pg: m.PG, Msg: m.Msg}
	}
	return &osdv1.RaftBatch{Messages: out}
}

func (d *decoder) raft(m *osdv1.RaftBatch) []replica.RaftMessage {
	out := make([]replica.RaftMessage, len(m.GetMessages()))
	for i, m := range m.GetMessages() {
		if m.GetMsg() == nil {
			d.fail(objstore.Invalid, "empty raft message")
		}
		out[i] = replica.RaftMessage{PG: m.GetPg(), Msg: m.GetMsg()}
	}
	return out
}

func headToWire(h replica.GroupHead) *osdv1.GroupPiece {
	return &osdv1.GroupPiece{Head: &osdv1.GroupHead{Index: h.Index, Term: h.Term, Members: h.Members, MembersIndex: h.MembersIndex, Stride: h.Stride}}
}

func (d *decoder) head(m *osdv1.GroupPiece) replica.GroupHead {
	h := m.GetHead()
	c := h.GetMembers()
	if c == nil {
		d.fail(objstore.Invalid, "head without members")
	}
	d.list("members", len(c.GetVoters())+len(c.GetLearners())+len(c.GetVotersOutgoing())+len(c.GetLearnersNext()), maxMembers)
	return replica.GroupHead{Index: h.GetIndex(), Term: h.GetTerm(), Members: c, MembersIndex: h.GetMembersIndex(), Stride: h.GetStride()}
}

func digestToWire(a compare.Digest) *osdv1.DigestResponse {
	m := &osdv1.DigestResponse{Sum: a.Sum[:], Last: a.Last}
	for _, k := range a.Keys {
		m.Keys = append(m.Keys, &osdv1.KeySum{Key: k.Key, Sum: k.Sum})
	}
	return m
}

func (d *decoder) digest(m *osdv1.DigestResponse) (a compare.Digest) {
	if copy(a.Sum[:], m.GetSum()) != len(m.GetSum()) || len(m.GetSum()) != len(a.Sum) {
		d.fail(objstore.Invalid, "checksum of %d bytes", len(m.GetSum()))
	}
	a.Last = d.bytes("key", m.GetLast(), maxKey, objstore.Invalid)
	if !d.list("keys", len(m.GetKeys()), compare.MaxDigestKeys) {
		return a
	}
	for _, k := range m.GetKeys() {
		key := d.bytes("key", k.GetKey(), maxKey, objstore.Invalid)
		if key == nil {
			d.fail(objstore.Invalid, "empty key")
		}
		a.Keys = append(a.Keys, compare.KeySum{Key: key, Sum: k.GetSum()})
	}
	return a
}
