package wal

import (
	"errors"

	"pillarbox/objstore"
)

// EndsBefore reports whether the log in a directory is intact but ends before lsn, as an
// older copy does. It changes nothing, and leaves a missing or damaged log for Open to report.
func EndsBefore(dir string, lsn LSN) (bool, error) {
	l := &Log{dir: dir, readOnly: true}
	found, err := l.list()
	if err != nil || len(found) == 0 {
		return false, err
	}
	last := found[len(found)-1]
	if lsn <= last.start() {
		return false, nil
	}
	sc, err := l.scanNext(last, nil, 0)
	if errors.Is(err, objstore.Corrupt) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	end := last.start() + LSN(sc.end)
	intact := sc.synced <= end
	return intact && end < lsn, last.f.Close()
}
