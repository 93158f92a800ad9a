package kvdb

import (
	"fmt"
	"strings"
)

// Badger logs these formats in the goroutine that does the work, and offers no other hook.
const (
	subcompactionDone = "Discard stats: %v"
	valueUnreadable   = "Unable to read: Key"
	flushRetried      = "error flushing memtable to disk: %v, retrying"
)

// logger passes Badger's warnings and errors to slog, and its events to the guards.
type logger struct{ db *DB }

func (l logger) Errorf(format string, args ...any) {
	if strings.HasPrefix(format, valueUnreadable) { // Badger goes on with an empty value
		_ = l.db.fail(&DatabaseError{l.db.opt.Dir, -1, "a value log cannot be read"}) // the reader checks Err
	}
	if format == flushRetried {
		select {
		case l.db.flushFailed <- fmt.Errorf("close database %s: %s", l.db.opt.Dir, fmt.Sprint(args...)):
			<-l.db.compactions.discarded // no retry may write to the directory after Close
		default: // Close is not waiting
		}
	}
	l.db.opt.Log.Error(logText(format, args))
}

func (l logger) Warningf(format string, args ...any) { l.db.opt.Log.Warn(logText(format, args)) }

func (l logger) Infof(string, ...any) {}

func (l logger) Debugf(format string, _ ...any) {
	if format == subcompactionDone {
		l.db.guardCompaction()
	}
}

func logText(format string, args []any) string {
	return "database: " + strings.TrimSpace(fmt.Sprintf(format, args...))
}
