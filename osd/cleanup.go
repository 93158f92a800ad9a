package osd

import (
	"bytes"
	"maps"
	"slices"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/kvdb"
)

// The cleanup index has a keyCleanup entry for each key that marks an unlinked inode
// or a freed chunk. Few volumes have any, so a search through the index costs far less
// than a visit to every volume. The index is local and not replicated.

// cleanupKey returns the index key for a database key.
func cleanupKey(key []byte) []byte { return append([]byte{keyCleanup}, key[1:]...) }

// indexedKeys returns the database keys that the index has entries for.
func indexedKeys(db *kvdb.Snapshot) (keys [][]byte, err error) {
	err = db.Scan([]byte{keyCleanup}, nil, func(key, _ []byte) error {
		keys = append(keys, append([]byte{keyState}, key[1:]...))
		return nil
	})
	return keys, err
}

// cleanupEntries returns the writes that make the index right for some database keys.
func cleanupEntries(base snapshot, keys [][]byte) ([]kv, error) {
	entries := make([]kv, len(keys))
	for i, key := range keys {
		v, err := base.get(key)
		if err != nil {
			return nil, err
		}
		if entries[i].key = cleanupKey(key); v != nil {
			entries[i].value = []byte{}
		}
	}
	return entries, nil
}

// cleanupVolumes lists the volumes of a led group that may have unlinked inodes or
// freed chunks.
func (o *OSD) cleanupVolumes(pg uint32) ([]objstore.VolumeID, error) {
	return o.findVolumes(pg, volume.IsCleanupKey, true)
}

// findVolumes lists the volumes of a led group that may have a matching key. Indexed
// says that the cleanup index covers those keys. It holds the group's lock only to
// read the unflushed keys.
func (o *OSD) findVolumes(pg uint32, match func(key []byte) bool, indexed bool) ([]objstore.VolumeID, error) {
	g, unlock, err := o.leading(pg)
	if err != nil {
		return nil, err
	}
	sp, found := g.st.span, map[objstore.VolumeID]bool{}
	note := func(key []byte) {
		if vol, ok := volumeOfKey(key); ok && match(key) && sp.holds(vol) {
			found[vol] = true
		}
	}
	for _, l := range []*layer{g.st.active, g.st.frozen} {
		if l == nil {
			continue
		}
		l.keys.Scan(func(key string, value []byte) bool {
			if value != nil {
				note([]byte(key))
			}
			return true
		})
	}
	unlock()

	// Keys move from the layers to the database, so this order misses none.
	t := o.totals.Load()
	base, release := o.holdBase()
	defer release()
	if !indexed || t == nil || !t.Indexed { // recount completes the index
		all, err := volume.Volumes(&state{span: sp, active: &layer{}, base: base})
		if err != nil {
			return nil, err
		}
		for _, vol := range all {
			found[vol] = true
		}
		return slices.Sorted(maps.Keys(found)), nil
	}
	prefix := cleanupKey(sp.key(make([]byte, 4))[:3])
	err = base.db.Scan(prefix, nil, func(key, _ []byte) error {
		note(bytes.TrimPrefix(key, prefix))
		return nil
	})
	if err != nil {
		return nil, err
	}
	return slices.Sorted(maps.Keys(found)), nil
}
