package ship

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"pillarbox/objstore"
)

// journal is a local file with the catalog entries of an unfinished backup, one per line.
// An entry is only a hint at objects that the next run may reuse, so the file is not synced.
type journal struct {
	file    *os.File
	earlier map[objstore.VolumeID]*volumeEntry
}

func openJournal(path string) (*journal, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the backup's journal: %w", err)
	}
	content, err := io.ReadAll(file)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read the backup's journal: %w", err), file.Close())
	}
	j := &journal{file, map[objstore.VolumeID]*volumeEntry{}}
	for line := range bytes.Lines(content) {
		if e := new(volumeEntry); json.Unmarshal(line, e) == nil {
			j.earlier[e.ID] = e
		}
	}
	return j, nil
}

func (j *journal) add(e *volumeEntry) error {
	line, err := json.Marshal(e)
	if err == nil {
		_, err = j.file.Write(append([]byte{'\n'}, line...)) // the previous line may be torn
	}
	if err != nil {
		return fmt.Errorf("write the backup's journal: %w", err)
	}
	return nil
}

// resume returns an earlier run's entry if the location has all its parts, or else nil. A prune
// may have deleted them. The entry lists no pooled chunks, so the backup looks for each one.
func (j *journal) resume(ctx context.Context, bs *Backups, id objstore.VolumeID) *volumeEntry {
	e := j.earlier[id]
	if e == nil {
		return nil
	}
	names, err := bs.partsOf(ctx, []volumeEntry{*e})
	if err != nil {
		return nil
	}
	if sizes, err := fetchAll(ctx, names, bs.storedSize); err != nil || slices.Contains(sizes, 0) {
		return nil
	}
	return &volumeEntry{ID: id, Index: e.Index}
}

// close also removes the file if the backup is complete.
func (j *journal) close(complete bool) error {
	if err := j.file.Close(); err != nil || !complete {
		return err
	}
	return os.Remove(j.file.Name())
}
