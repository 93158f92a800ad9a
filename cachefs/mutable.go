package cachefs

import (
	"context"
	"maps"
	"strings"
	"sync"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/mutable"
	"pillarbox/objstore"
)

// mutableGeneration inodes take about 4 MiB.
const mutableGeneration = 200_000

// mutableFiles remembers the recently used inodes that had the name of a mutable file or of another fileKind,
// because neither an open nor a write carries a name.
type mutableFiles struct {
	mu            sync.Mutex // a leaf
	recent, older map[objstore.Ino]fileKind
}

// fileKind is what a file's name has revealed.
type fileKind uint8

const (
	plainFile   fileKind = iota
	searchIndex          // a database that its program syncs
	controlFile          // any other mutable file, such as an index log or a UID list
	mapLog               // the control file that logs the changes of an mdbox's map
	listLog              // the control file that logs the changes of Dovecot's index of folder names
	walIndex             // the shared memory of an SQLite database; it is not mutable
	mdboxData            // has mdbox messages; it is not mutable

	// FS.mail has these.
	maildirPart // the directory cur or new
	sdboxDir    // a directory of sdbox messages
	message     // it has had a message's name in one of those
	appendable  // the leader does not take it for a message
	notMail     // neither does the FS

	replacedMdboxData // another file has taken the name of this mdboxData
)

func (k fileKind) isControl() bool { return k == controlFile || k == mapLog || k == listLog }

func (m *mutableFiles) note(name string, ino objstore.Ino) {
	switch {
	case strings.HasSuffix(name, walIndexSuffix):
		m.set(ino, walIndex)
	case maildir.IsMdboxFile(maildir.MdboxStorage, name):
		m.set(ino, mdboxData)
	case name == maildir.MapLogFile || name == maildir.MapLogFile+".newlock": // a new log stays open after its rename
		m.set(ino, mapLog)
	case strings.HasPrefix(name, maildir.ListLogFile):
		m.set(ino, listLog)
	case !mutable.IsName(name):
	case maildir.HasRole(name, maildir.SearchIndex):
		m.set(ino, searchIndex)
	default:
		m.set(ino, controlFile)
	}
}

// noteReplaced takes the events of changes. That of a rename precedes the one of the file that it has replaced.
func (m *mutableFiles) noteReplaced(events []objstore.Event) {
	for i := 1; i < len(events); i++ {
		move, over := events[i-1], events[i]
		if move.Kind != objstore.Moved || !maildir.IsMdboxFile(maildir.MdboxStorage, move.NewName) {
			continue
		}
		if over.Kind == objstore.Touched && over.Ino != move.Ino && m.kind(over.Ino) == mdboxData {
			m.set(over.Ino, replacedMdboxData)
		}
	}
}

// IsReplacedMdboxFile reports whether a rename on any host has taken the name of a file with mdbox messages.
func (fs *FS) IsReplacedMdboxFile(ino objstore.Ino) bool {
	return fs.mutable.kind(ino) == replacedMdboxData
}

func (m *mutableFiles) set(ino objstore.Ino, kind fileKind) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.add(ino, kind)
}

func (m *mutableFiles) add(ino objstore.Ino, kind fileKind) {
	if m.recent == nil || len(m.recent) >= mutableGeneration {
		m.older, m.recent = m.recent, map[objstore.Ino]fileKind{}
	}
	m.recent[ino] = kind
}

// mark returns the context in which the store chooses a file's pool, or decides to retain its data.
func (m *mutableFiles) mark(ctx context.Context, ino objstore.Ino) context.Context {
	if !m.has(ino) {
		return ctx
	}
	return mutable.Mark(ctx)
}

func (m *mutableFiles) has(ino objstore.Ino) bool {
	kind := m.kind(ino)
	return kind == searchIndex || kind.isControl()
}

// kind counts as a use of the inode.
func (m *mutableFiles) kind(ino objstore.Ino) fileKind {
	m.mu.Lock()
	defer m.mu.Unlock()
	if kind, found := m.recent[ino]; found {
		return kind
	}
	kind := m.older[ino]
	if kind != plainFile {
		m.add(ino, kind)
	}
	return kind
}

// byKind lists the inodes.
func (m *mutableFiles) byKind() map[fileKind][]objstore.Ino {
	m.mu.Lock()
	defer m.mu.Unlock()
	all, lists := map[objstore.Ino]fileKind{}, map[fileKind][]objstore.Ino{}
	maps.Copy(all, m.older)
	maps.Copy(all, m.recent)
	for ino, kind := range all {
		lists[kind] = append(lists[kind], ino)
	}
	return lists
}

// IsControlFile reports whether the file is one of a mail server's indexes, UID lists or lock files.
func (h *Handle) IsControlFile() bool { return h.f.fs.mutable.kind(h.f.ino).isControl() }

// IsMessage reports whether the file was opened by the name of a Maildir or sdbox message.
func (h *Handle) IsMessage() bool { return h.f.fs.mail.kind(h.f.ino) == message }

// IsMdboxFile reports whether the file was opened by the name of a file with mdbox messages.
func (h *Handle) IsMdboxFile() bool { return h.f.fs.mutable.kind(h.f.ino) == mdboxData }

// IsListLog reports whether the file is the log of Dovecot's index of folder names.
func (h *Handle) IsListLog() bool { return h.f.fs.mutable.kind(h.f.ino) == listLog }

// IsMapLog reports whether the file is the log of an mdbox's map.
func (h *Handle) IsMapLog() bool { return h.f.fs.mutable.kind(h.f.ino) == mapLog }
