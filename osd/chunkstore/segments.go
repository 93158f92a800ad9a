package chunkstore

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/objstore"
)

// recentSegments is how many of the highest segment IDs are always open. Position stays
// among them, which limits the segments that a Scan after a crash opens.
const recentSegments = 32

var errMissing = fmt.Errorf("missing: %w", objstore.Corrupt)

// unlessMissing returns an error of segment, or nil if the segment does not exist.
func unlessMissing(err error) error {
	if errors.Is(err, errMissing) {
		return nil
	}
	return err
}

// adopt registers the files that Open has found.
func (s *Store) adopt(files []os.DirEntry, lazy bool) error {
	s.unopened = map[uint32]bool{}
	for _, f := range files {
		var id uint32
		if _, err := fmt.Sscanf(f.Name(), "%08x.seg", &id); err != nil || segmentName(id) != f.Name() {
			return fmt.Errorf("chunk store holds a file that is none of its own: %s", filepath.Join(s.dir, f.Name()))
		}
		s.unopened[id], s.nextID = true, max(s.nextID, id+1)
	}
	if lazy {
		return s.openFrom(s.firstRecent())
	}
	return s.openFrom(0)
}

func (s *Store) firstRecent() uint32 {
	s.segMu.RLock()
	defer s.segMu.RUnlock()
	return s.nextID - min(s.nextID, recentSegments)
}

// segment returns an open segment. An error does not mean that it was removed; see unlessMissing.
func (s *Store) segment(id uint32) (*segment, error) {
	seg, unopened := s.lookUp(id)
	if unopened {
		if err := s.OpenSegment(id); err != nil {
			return nil, err
		}
		seg, _ = s.lookUp(id)
	}
	if seg == nil {
		return nil, fmt.Errorf("chunk segment %s is %w", segmentName(id), errMissing)
	}
	return seg, nil
}

func (s *Store) lookUp(id uint32) (seg *segment, unopened bool) {
	s.segMu.RLock()
	defer s.segMu.RUnlock()
	return s.segs[id], s.unopened[id]
}

// Unopened lists the segments whose headers have not been verified, in ascending order.
func (s *Store) Unopened() []uint32 {
	s.segMu.RLock()
	defer s.segMu.RUnlock()
	return slices.Sorted(maps.Keys(s.unopened))
}

// OpenSegment opens a segment and verifies its header, if it is still Unopened.
func (s *Store) OpenSegment(id uint32) error {
	s.opening.Lock()
	defer s.opening.Unlock()
	if _, unopened := s.lookUp(id); !unopened {
		return nil
	}
	if err := s.openSegment(id); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	s.segMu.Lock()
	defer s.segMu.Unlock()
	delete(s.unopened, id)
	return nil
}

func (s *Store) openFrom(first uint32) error {
	ids := s.Unopened()
	start, _ := slices.BinarySearch(ids, first)
	for _, id := range ids[start:] {
		if err := s.OpenSegment(id); err != nil {
			return err
		}
	}
	return nil
}

// headerError reports an invalid header. After a failed read it is also Unavailable, as in retryRead.
func headerError(path string, read error) error {
	damage := &CorruptError{File: path, Why: "segment header"}
	if read != nil && !errors.Is(read, io.EOF) {
		return fmt.Errorf("%w: %w: %w", objstore.Unavailable, damage, read)
	}
	return damage
}
