package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"pillarbox/internal/core/rare"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/engine"
)

// A client resends a change that got no response, possibly to another leader. To execute it
// only once, a group stores the results by session and sequence number until the client
// acknowledges them. This is the client table of Liskov and Cowling (Viewstamped Replication
// Revisited, 2012, section 4.1), with many requests per session.

// ResultPrefix begins the keys of results; no volume's key does.
const ResultPrefix = 0xfe

func resultKey(session, seq uint64) []byte {
	b := binary.BigEndian.AppendUint64([]byte{ResultPrefix}, session)
	return binary.BigEndian.AppendUint64(b, seq)
}

// resultTable is the leader's index of the stored results, by session.
type resultTable map[uint64]*sessionResults

type sessionResults struct {
	seqs  map[uint64]struct{} // results kept
	acked uint64              // the client has acknowledged all earlier results
	seen  int64               // tick of its latest request
}

// ackedSeq is the sequence number under which acked is stored. No request has it.
const ackedSeq = 0

// expireAfter is how long a session's results are kept after its last change,
// in ticks. A client gives up on a change long before.
const expireAfter = 6000

// load indexes the results that earlier leaders have stored.
func (s *resultTable) load(v volume.View) error {
	*s = resultTable{}
	var err error
	serr := v.Scan([]byte{ResultPrefix}, nil, func(key, val []byte) bool {
		if len(key) != 17 {
			return true
		}
		have := s.session(binary.BigEndian.Uint64(key[1:]))
		seq := binary.BigEndian.Uint64(key[9:])
		have.seqs[seq] = struct{}{}
		if seq == ackedSeq {
			if len(val) != 8 {
				err = fmt.Errorf("acknowledged requests in %d bytes: %w", len(val), objstore.Corrupt)
				return false
			}
			have.acked = binary.BigEndian.Uint64(val)
		}
		return true
	})
	return errors.Join(serr, err)
}

func (s *resultTable) session(id uint64) *sessionResults {
	if *s == nil {
		*s = resultTable{}
	}
	if (*s)[id] == nil {
		(*s)[id] = &sessionResults{seqs: map[uint64]struct{}{}}
	}
	return (*s)[id]
}

// result returns the stored result of a request that was executed before. It fails with
// Fenced for a delayed request whose result the client has already acknowledged.
func (s *resultTable) result(v volume.View, r objstore.Request) (objstore.Result, bool, error) {
	have := s.session(r.Session)
	if r.Seq == ackedSeq {
		return objstore.Result{}, false, fmt.Errorf("request without a number: %w", objstore.Invalid)
	}
	if r.Seq < have.acked {
		rare.Hit(rare.RetryFenced)
		return objstore.Result{}, false, fmt.Errorf("request %d of session %x is over: %w", r.Seq, r.Session, objstore.Fenced)
	}
	if _, ok := have.seqs[r.Seq]; !ok {
		return objstore.Result{}, false, nil
	}
	b, err := v.Get(resultKey(r.Session, r.Seq))
	if err != nil || b == nil {
		return objstore.Result{}, false, err
	}
	rare.Hit(rare.RetryAnswered)
	res, err := decodeResult(b)
	return res, err == nil, err
}

// Results returns the stored results of some of a session's requests, once they are committed.
func Results(ctx context.Context, g *Group, session uint64, seqs []uint64) (map[uint64]objstore.Result, error) {
	if err := g.confirm(ctx); err != nil { // a later leader could have more
		return nil, err
	}
	results, at, err := readResults(ctx, g, session, seqs)
	if err == nil {
		err = g.AwaitDurable(ctx, at)
	}
	if err != nil {
		return nil, err
	}
	return results, nil
}

func readResults(ctx context.Context, g *Group, session uint64, seqs []uint64) (map[uint64]objstore.Result, Position, error) {
	changeLock{g}.Lock()
	defer changeLock{g}.Unlock()
	if err := cmp.Or(g.canLead(), objstore.CheckSplits(ctx, g.id, g.st.Span().Splits())); err != nil {
		return nil, Position{}, err
	}
	results, at := map[uint64]objstore.Result{}, g.position(g.executed)
	err := g.readState(func(st *engine.State) error {
		for _, seq := range seqs {
			r, applied, err := g.results.result(st, objstore.Request{Session: session, Seq: seq})
			if applied {
				results[seq] = r
			} else if err != nil && !errors.Is(err, objstore.Fenced) { // the client has had that result meanwhile
				return err
			}
		}
		return nil
	})
	return results, at, err
}

// keep adds writes to a delta that store the request's result and delete the acknowledged
// ones.
func (s *resultTable) keep(delta volume.Delta, r objstore.Request, res objstore.Result, now int64) volume.Delta {
	have := s.session(r.Session)
	have.seen = now
	if r.Ack > have.acked {
		for seq := range have.seqs {
			if seq < r.Ack && seq != ackedSeq {
				delta = append(delta, volume.Write{Key: resultKey(r.Session, seq)})
				delete(have.seqs, seq)
			}
		}
		have.acked = r.Ack
		have.seqs[ackedSeq] = struct{}{}
		delta = append(delta, volume.Write{Key: resultKey(r.Session, ackedSeq), Value: binary.BigEndian.AppendUint64(nil, r.Ack)})
	}
	have.seqs[r.Seq] = struct{}{}
	return append(delta, volume.Write{Key: resultKey(r.Session, r.Seq), Value: encodeResult(res)})
}

// expire forgets the idle sessions that have no stored results.
func (s *resultTable) expire(now int64) {
	for id, have := range *s {
		if have.seen == 0 {
			have.seen = now
		}
		if len(have.seqs) == 0 && now-have.seen > expireAfter {
			delete(*s, id)
		}
	}
}

// silent returns writes that delete the results of idle sessions.
func (s *resultTable) silent(now int64) (delta volume.Delta) {
	for id, have := range *s {
		if have.seen == 0 || now-have.seen <= expireAfter {
			continue
		}
		for seq := range have.seqs {
			delta = append(delta, volume.Write{Key: resultKey(id, seq)})
			delete(have.seqs, seq)
			if len(delta) >= 1000 {
				return delta
			}
		}
	}
	return delta
}

// encodeResult: version (1), then 8 bytes each of inode, mode and nlink, uid
// and gid, rdev, size, blocks, times, parent, orphan; has-xattr (1).
// A regular file has no parent, so that field holds Result.Dir.
func encodeResult(r objstore.Result) []byte {
	a := r.Attr
	b := []byte{1}
	for _, v := range []uint64{
		uint64(a.Ino), uint64(a.Mode)<<32 | uint64(a.Nlink), uint64(a.Uid)<<32 | uint64(a.Gid), uint64(a.Rdev), a.Size, a.Blocks,
		uint64(a.Atime), uint64(a.Mtime), uint64(a.Ctime), uint64(cmp.Or(r.Dir, a.Parent)), uint64(r.Orphan),
	} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	if a.HasXattr {
		return append(b, 1)
	}
	return append(b, 0)
}

func decodeResult(b []byte) (objstore.Result, error) {
	if len(b) != 90 || b[0] != 1 {
		return objstore.Result{}, fmt.Errorf("kept result of %d bytes: %w", len(b), objstore.Corrupt)
	}
	at := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	r := objstore.Result{Orphan: objstore.Ino(at(10)), Attr: objstore.Attr{
		Ino: objstore.Ino(at(0)), Mode: uint32(at(1) >> 32), Nlink: uint32(at(1)), Uid: uint32(at(2) >> 32), Gid: uint32(at(2)), Rdev: uint32(at(3)),
		Size: at(4), Blocks: at(5), Atime: int64(at(6)), Mtime: int64(at(7)), Ctime: int64(at(8)), Parent: objstore.Ino(at(9)), HasXattr: b[89] == 1,
	}}
	if r.Attr.IsRegular() {
		r.Dir, r.Attr.Parent = r.Attr.Parent, 0
	}
	return r, nil
}
