package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/volume"
)

// inventory lists what the files of some restored volumes need, and what of it is lacking.
type inventory struct {
	view    shipping.Viewer
	volumes []objstore.VolumeID
	chunks  map[objstore.ChunkID]uint32 // pooled ones, with the number of bytes that files use

	keys           map[objstore.VolumeID][]byte
	keyErrors      map[objstore.VolumeID]error
	metadataErrors []string

	lost      map[objstore.ChunkID]error // NotFound or Corrupt
	unchecked map[objstore.ChunkID]bool  // their pool could not be asked
}

func newInventory(view shipping.Viewer) *inventory {
	return &inventory{
		view: view, chunks: map[objstore.ChunkID]uint32{}, lost: map[objstore.ChunkID]error{}, unchecked: map[objstore.ChunkID]bool{},
		keys: map[objstore.VolumeID][]byte{}, keyErrors: map[objstore.VolumeID]error{},
	}
}

// add unwraps a volume's key, looks up its small bodies and lists its pooled chunks.
func (in *inventory) add(ctx context.Context, vol objstore.VolumeID, masters *seal.MasterKeys) error {
	in.volumes = append(in.volumes, vol)
	return in.noteDamage(errors.Join(in.addKey(vol, masters), in.addChunks(ctx, vol)))
}

// noteDamage records an error about damaged metadata, so that the restore continues. It returns other errors.
func (in *inventory) noteDamage(err error) error {
	if !errors.Is(err, objstore.Corrupt) {
		return err
	}
	in.metadataErrors = append(in.metadataErrors, err.Error())
	return nil
}

func (in *inventory) addKey(vol objstore.VolumeID, masters *seal.MasterKeys) error {
	return in.view(vol, func(v volume.View) error {
		wrapped, err := volume.GetXattr(v, objstore.VolumeRoot(vol), seal.KeyAttr)
		if errors.Is(err, objstore.NoAttr) || objstore.Gone(err) {
			return nil
		}
		if err != nil {
			return err
		}
		in.keys[vol], err = masters.Unwrap(vol, wrapped)
		if err != nil && !errors.Is(err, objstore.ErrKeyDestroyed) { // a destroyed key is restored as it was
			if in.keys[vol] = previousKey(v, vol, masters); in.keys[vol] == nil {
				in.keyErrors[vol] = err
			}
		}
		return nil
	})
}

// previousKey returns a volume's key from an earlier wrapping that a hold has kept, or nil.
func previousKey(v volume.View, vol objstore.VolumeID, masters *seal.MasterKeys) []byte {
	top := objstore.VolumeRoot(vol)
	names, _ := volume.ListXattr(v, top) // the caller reports the current key's error
	for _, name := range names {
		wrapped, err := volume.GetXattr(v, top, name)
		if err != nil || !strings.HasPrefix(name, objstore.OldKeyAttrPrefix) {
			continue
		}
		if key, err := masters.Unwrap(vol, wrapped); err == nil {
			return key
		}
	}
	return nil
}

func (in *inventory) addChunks(ctx context.Context, vol objstore.VolumeID) error {
	var failed error
	err := shipping.EachExtent(ctx, in.view, vol, func(v volume.View, _ *objstore.Attr, e objstore.Extent) {
		if e.Kind == objstore.Pooled {
			in.chunks[e.Chunk] = max(in.chunks[e.Chunk], e.ChunkOff+e.Len)
		} else if body, err := v.Get(volume.BodyKey(e.Chunk)); err != nil {
			failed = err
		} else if body == nil {
			in.lost[e.Chunk] = fmt.Errorf("small body %v is missing: %w", e.Chunk, objstore.Corrupt)
		}
	})
	return errors.Join(err, failed)
}

// validate checks that the stored bytes of a chunk hold what its files need.
func (in *inventory) validate(id objstore.ChunkID, stored []byte) (err error) {
	size := len(stored)
	if id.Sealed() {
		key := in.keys[id.Ino.Volume()]
		if key == nil { // see keyErrors
			return nil
		}
		if size, err = seal.Authenticate(key, id, stored); err != nil {
			return fmt.Errorf("chunk %v: %w", id, err)
		}
	}
	if size < int(in.chunks[id]) {
		return fmt.Errorf("chunk %v has %d bytes, but its files need %d: %w", id, size, in.chunks[id], objstore.Corrupt)
	}
	return nil
}

// padPack extends an unencrypted pack with zeros to the size in its ID, which readers rely on.
// Its copy ends with the last byte that a file uses. A copy that lacks such a byte stays short.
func (in *inventory) padPack(id objstore.ChunkID, stored []byte) []byte {
	_, size, packed := id.Pack()
	if !packed || id.Sealed() || len(stored) >= size || len(stored) < int(in.chunks[id]) {
		return stored
	}
	padded := make([]byte, size)
	copy(padded, stored)
	return padded
}
