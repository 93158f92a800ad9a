package mirror

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// The shipped data contains the bookmarks of its last round, so that the next shipper can check
// the cluster's history too. They are an attribute of the root directory, which only the mirror has.
const historyAttr = objstore.LocalAttrPrefix + "shipped-bookmarks"

// maxShippedCounts fit into an attribute. Further groups are protected like those without a bookmark.
const maxShippedCounts = 4096

var rootDir = objstore.VolumeRoot(objstore.RootVolume)

// shippedHistory is the value of historyAttr.
type shippedHistory struct {
	Lane   uint32   `json:"lane"`
	Counts []uint64 `json:"counts"` // by group
}

// shipHistory adds the saved bookmarks to the copy.
func (m *Mirror) shipHistory(cm *objstore.Map) error {
	if m.history == nil || len(m.history.Counts) == 0 {
		return nil
	}
	shipped := shippedHistory{Lane: m.history.Lane, Counts: make([]uint64, min(cm.Meta().PGs, maxShippedCounts))}
	for pg := range shipped.Counts {
		shipped.Counts[pg] = m.history.Counts[uint32(pg)]
	}
	value, err := json.Marshal(shipped)
	if err != nil {
		return err
	}
	var d volume.Delta
	if err := m.viewRoot(func(v volume.View) (err error) { d, err = historyWrite(v, value); return err }); err != nil || len(d) == 0 {
		return err
	}
	pg := cm.Group(objstore.RootVolume)
	m.groups[pg].mu.Lock()
	defer m.groups[pg].mu.Unlock()
	at, err := m.o.Followed(pg)
	if err != nil {
		return err
	}
	return m.o.Follow(pg, d, at)
}

// historyWrite returns the write that sets historyAttr, if one is needed. It leaves the inode as
// the cluster has it, so it waits for the first other attribute, which a shipper sets at its start.
func historyWrite(v volume.View, value []byte) (volume.Delta, error) {
	root, stored, err := readRoot(v)
	if err != nil || !root.HasXattr || bytes.Equal(stored, value) {
		return nil, err
	}
	d, _, err := volume.Apply(v, objstore.SetXattr{Ino: rootDir, Name: historyAttr, Value: value}, root.Ctime)
	return slices.DeleteFunc(d, func(w volume.Write) bool { return !bytes.HasSuffix(w.Key, []byte(historyAttr)) }), err
}

// readRoot returns the root directory and its historyAttr. Each is zero if it is absent.
func readRoot(v volume.View) (root objstore.Attr, history []byte, err error) {
	if root, err = volume.GetAttr(v, rootDir); err == nil {
		history, err = volume.GetXattr(v, rootDir, historyAttr)
	}
	if errors.Is(err, objstore.NoAttr) || objstore.Gone(err) {
		err = nil
	}
	return root, bytes.Clone(history), err
}

// RootAttr reads an attribute of the cluster's root directory.
type RootAttr func(name string) ([]byte, error)

// inheritHistory saves the bookmarks of the previous shipper. The first round may remove them from the copy.
func (m *Mirror) inheritHistory(inCluster RootAttr) error {
	var root objstore.Attr
	var value []byte
	if err := m.viewRoot(func(v volume.View) (err error) { root, value, err = readRoot(v); return err }); err != nil {
		return err
	}
	restored, err := inCluster(historyAttr)
	if err != nil && !errors.Is(err, objstore.NoAttr) && !objstore.Gone(err) {
		return err
	}
	h := m.history
	h.CopiedAt = copiedBy(root, m.Map())
	// A cluster that has the same attribute was restored from this data, without the bookmarks.
	if value != nil && !bytes.Equal(value, restored) {
		var shipped shippedHistory
		if err := json.Unmarshal(value, &shipped); err != nil {
			return err
		}
		h.Lane = shipped.Lane
		for pg, count := range shipped.Counts {
			h.Counts[uint32(pg)] = count
		}
	}
	return h.write()
}

// copiedBy returns a time that a copy has reached, which protects the groups without a bookmark.
// A restore has undone the losses that preceded it.
func copiedBy(root objstore.Attr, cm *objstore.Map) time.Time {
	seconds := root.Ctime / int64(time.Second)
	for _, lost := range cm.LostGroups {
		if beforeRestore := lost.Epoch == 0; beforeRestore {
			seconds = max(seconds, lost.Time+1)
		}
	}
	return time.Unix(seconds, 0)
}
