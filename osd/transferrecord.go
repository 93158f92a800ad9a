package osd

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"pillarbox/objstore"
	"pillarbox/osd/chunkstore"
	"pillarbox/osd/internal/kvdb"
)

// transferPhase says what an OSD must do with a group's staged items.
type transferPhase uint8

const (
	phaseStaging  transferPhase = iota // the old replica is valid; the staged items may be discarded
	phaseApplying                      // the group record is the snapshot's; the staged items must be applied
	phaseRemoving                      // the OSD has left the group; its items must be deleted
)

// transferRecord is the value of keyTransfer. It exists while a group has staged items,
// or items to delete.
type transferRecord struct {
	phase   transferPhase
	lostLog bool   // the member must not vote before its log reaches index
	index   uint64 // of the latest snapshot that was staged
	span    span
}

const transferRecordSize = 23

func transferKey(pg uint32) []byte {
	return binary.BigEndian.AppendUint16([]byte{keyTransfer}, uint16(pg))
}

func (r transferRecord) encode() []byte {
	b := []byte{1, byte(r.phase), 0}
	if r.lostLog {
		b[2] = 1
	}
	b = binary.BigEndian.AppendUint64(b, r.index)
	for _, v := range []uint32{r.span.pg, r.span.first, r.span.stride} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

func decodeTransferRecord(b []byte) (transferRecord, error) {
	if len(b) == transferRecordSize && b[0] == 1 && b[1] <= byte(phaseRemoving) && b[2] <= 1 {
		be := binary.BigEndian
		sp := span{pg: be.Uint32(b[11:]), first: be.Uint32(b[15:]), stride: be.Uint32(b[19:])}
		if sp.first > 0 && sp.pg < sp.stride {
			return transferRecord{phase: transferPhase(b[1]), lostLog: b[2] == 1, index: be.Uint64(b[3:]), span: sp}, nil
		}
	}
	return transferRecord{}, fmt.Errorf("invalid transfer record %x: %w", b, objstore.Corrupt)
}

// stagedOp is the first byte of a staged value.
type stagedOp uint8

const (
	notStaged    stagedOp = iota // the item is the old replica's; never stored
	stagedPut                    // followed by the key's value
	stagedDelete                 // of a key or a body
	stagedWant                   // followed by the length (4) of a body that is yet to be fetched
	stagedBody                   // followed by the location of a body that has been fetched
)

// stagedItem is a difference between the old replica and the snapshot.
type stagedItem struct {
	Item
	op  stagedOp
	loc chunkstore.Loc // of a stagedBody
}

func stagedKey(pg uint32, key []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{keyStaged}, uint16(pg)), key...)
}

func (s stagedItem) encode() []byte {
	if s.op == stagedBody {
		return encodeLoc([]byte{byte(s.op)}, s.loc)
	}
	return append([]byte{byte(s.op)}, s.Value...)
}

// length returns the length of the body that a stagedWant names.
func (s stagedItem) length() int64 { return int64(binary.BigEndian.Uint32(s.Value)) }

func decodeStagedItem(key, value []byte) (stagedItem, error) {
	if len(key) > 0 && len(value) > 0 {
		s := stagedItem{Item: Item{key, value[1:]}, op: stagedOp(value[0])}
		id, body := bodyOfItem(key)
		switch {
		case s.op == stagedPut && !body, s.op == stagedDelete && len(s.Value) == 0, s.op == stagedWant && body && len(s.Value) == 4:
			return s, nil
		case s.op == stagedBody && body && (len(s.Value) == 12 || len(s.Value) == 20):
			loc, err := decodeLoc(s.Value)
			return stagedItem{Item: bodyItem(id, loc.Len), op: stagedBody, loc: loc}, err
		}
	}
	return stagedItem{}, fmt.Errorf("invalid staged item %x: %w", key, objstore.Corrupt)
}

// stagedCursor reads a group's staged items in order.
type stagedCursor struct {
	it   *kvdb.Iterator
	item stagedItem
	ok   bool // item is valid
	err  error
}

// staged returns a cursor at the first staged item that follows after. The caller closes it.
func (s snapshot) staged(pg uint32, after []byte) *stagedCursor {
	c := &stagedCursor{it: s.db.Iterator(stagedKey(pg, nil))}
	c.it.Seek(append(stagedKey(pg, after), 0))
	c.load()
	return c
}

func (c *stagedCursor) load() {
	if c.ok = c.it.Valid(); !c.ok {
		c.err = c.it.Err()
		return
	}
	var value []byte
	if value, c.err = c.it.Value(); c.err == nil {
		c.item, c.err = decodeStagedItem(bytes.Clone(c.it.Key()[3:]), bytes.Clone(value))
	}
	c.ok = c.err == nil
}

func (c *stagedCursor) next() {
	c.it.Next()
	c.load()
}

func (c *stagedCursor) close() { c.it.Close() }

// findTransfers notes which groups have a transfer record.
func (o *OSD) findTransfers() error {
	o.transfers = map[uint32]struct{}{}
	return o.base.db.Scan([]byte{keyTransfer}, nil, func(key, _ []byte) error {
		if len(key) != 3 {
			return fmt.Errorf("transfer key %x: %w", key, objstore.Corrupt)
		}
		o.transfers[uint32(binary.BigEndian.Uint16(key[1:]))] = struct{}{}
		return nil
	})
}

// setTransfer returns the writes that store a group's transfer record, or delete it if
// r is nil, together with the resulting format version. They must go into one
// transaction. Called with flushMu held.
func (o *OSD) setTransfer(pg uint32, r *transferRecord) ([]kv, error) {
	before := o.format()
	writes := []kv{{transferKey(pg), nil}}
	delete(o.transfers, pg)
	if r != nil {
		writes[0].value = r.encode()
		o.transfers[pg] = struct{}{}
	}
	if o.format() == before {
		return writes, nil
	}
	v, err := encodeStoreRecord(o.Map(), o.opt.ID, o.format())
	return append(writes, kv{[]byte{keyStore}, v}), err
}
