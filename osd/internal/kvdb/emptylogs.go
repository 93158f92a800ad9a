package kvdb

import (
	"errors"
	"fmt"
	"os"
	"slices"
)

// logFiles lists the value logs and memtable logs of a database.
func logFiles(dir string) ([]string, error) {
	values, valuesErr := filesIn(dir, ".vlog")
	memtables, err := filesIn(dir, ".mem")
	return slices.Concat(values, memtables), errors.Join(valuesErr, err)
}

// emptyLogs lists the logs of length 0. A log has that length just after Badger creates it
// and just before Badger removes it, so a crash can leave one. Badger refuses to open it.
func emptyLogs(dir string) ([]string, error) {
	paths, err := logFiles(dir)
	if err != nil {
		return nil, err
	}
	var empty []string
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, fmt.Errorf("check the database: %w", err)
		}
		if info.Size() == 0 {
			empty = append(empty, path)
		}
	}
	return empty, nil
}

// removeEmptyLogs lets Badger open the database. If damage has emptied a log that held
// transactions, checkFiles or Reaches reports the loss.
func removeEmptyLogs(dir string) error {
	paths, err := emptyLogs(dir)
	for _, path := range paths {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}
