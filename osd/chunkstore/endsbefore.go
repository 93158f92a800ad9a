package chunkstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// EndsBefore reports whether a segment in a directory is missing, or too short to have a record at p.
func EndsBefore(dir string, p Position) (bool, error) {
	info, err := os.Stat(filepath.Join(dir, segmentName(p.Seg)))
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	return err == nil && info.Size() <= int64(p.Off)*align, err
}
