package restore

import (
	"fmt"
	"maps"
	"slices"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/snapshot"
)

// Merged is the outcome of a merge, or the plan of a dry run.
type Merged struct {
	Messages    []File            `json:"messages"`    // added to existing accounts
	Files       []File            `json:"files"`       // likewise, but not messages
	Directories int               `json:"directories"` // created
	Accounts    []WholeAccount    `json:"accounts"`
	Present     int               `json:"present"`           // messages that were not missing
	Moved       map[string]int    `json:"moved"`             // those of Present that are in another folder, by that folder
	Resized     []string          `json:"resized,omitempty"` // the paths of those of Present that differ on purpose; see mailmerge.Rewritten
	Other       []File            `json:"other"`             // missing, but not mail
	Failed      []File            `json:"failed"`
	Bytes       uint64            `json:"bytes"`     // of Messages, Files and Accounts
	Confirmed   int               `json:"confirmed"` // the messages that Dovecot has read; for a whole mdbox, its files
	Notes       []string          `json:"notes,omitempty"`
	Changes     []snapshot.Change `json:"changes,omitempty"` // of a rollback
	Dbox        bool              `json:"-"`                 // the path has sdbox or mdbox mail

	LostFlags int `json:"without_flags,omitempty"` // the messages that may lack flags or keywords

	FlagsErr error `json:"-"` // see merge.RestoreOptions.CheckFlags
}

// File is a file or a message on the mount. A dbox message has no path.
type File struct {
	Path    string `json:"path,omitempty"`
	Folder  string `json:"folder,omitempty"`
	Size    uint64 `json:"size"`
	From    string `json:"from,omitempty"` // only a dry run reads the header
	Subject string `json:"subject,omitempty"`
	Error   string `json:"error,omitempty"`

	Replaced string `json:"replaced,omitempty"` // the path of its changed or unreadable copy
}

// WholeAccount is an account that was missing.
type WholeAccount struct {
	Path     string `json:"path"`
	Messages int    `json:"maildir_messages"`
	Files    int    `json:"files"` // 0 in a dry run
}

func newMerged() *Merged {
	return &Merged{Messages: []File{}, Files: []File{}, Accounts: []WholeAccount{}, Moved: map[string]int{}, Other: []File{}, Failed: []File{}}
}

// Err summarizes the failures, or is nil.
func (m *Merged) Err() error {
	if len(m.Failed) == 0 {
		return m.FlagsErr
	}
	return fmt.Errorf("%s could not be restored; fix the cause and repeat the command", plural.Count(len(m.Failed), "path", "paths"))
}

func (m *Merged) files() int {
	n := len(m.Messages) + len(m.Files)
	for _, a := range m.Accounts {
		n += a.Files
	}
	return n
}

// join adds the outcome for other accounts. It precedes finish.
func (m *Merged) join(part *Merged) {
	m.Messages, m.Files, m.Accounts = append(m.Messages, part.Messages...), append(m.Files, part.Files...), append(m.Accounts, part.Accounts...)
	m.Resized, m.Other = append(m.Resized, part.Resized...), append(m.Other, part.Other...)
	m.Failed, m.Changes = append(m.Failed, part.Failed...), append(m.Changes, part.Changes...)
	m.Directories, m.Present, m.Bytes, m.Dbox = m.Directories+part.Directories, m.Present+part.Present, m.Bytes+part.Bytes, m.Dbox || part.Dbox
	m.LostFlags += part.LostFlags
	for folder, n := range part.Moved {
		m.Moved[folder] += n
	}
}

// finish adds the totals.
func (m *Merged) finish(seq *merge.Sequence) {
	m.Notes, m.Confirmed = seq.Notes, seq.Confirmed
	m.dropRepeatedChanges()
	for _, f := range slices.Concat(m.Messages, m.Files) {
		m.Bytes += f.Size
	}
}

func (m *Merged) fail(path string, cause error) {
	m.Failed = append(m.Failed, File{Path: path, Error: cause.Error()})
}

func (m *Merged) failAll(causes map[string]error) {
	for _, path := range slices.Sorted(maps.Keys(causes)) {
		m.fail(path, causes[path])
	}
}

func fileOf(it merge.Item) File {
	return File{Path: it.Path, Folder: it.Folder, Size: it.Size, From: it.From, Subject: it.Subject, Error: it.Error, Replaced: it.Replaced}
}

func (m *Merged) add(c *snapshot.Comparison, r merge.Restored) {
	m.Present += c.Messages() - c.Missing() + len(r.Existing)
	m.Resized = append(m.Resized, c.Rewritten...)
	m.Directories += r.Directories
	for folder, n := range c.Moved {
		m.Moved[folder] += n
	}
	for _, it := range r.Restored {
		if it.IsMessage() {
			m.Messages = append(m.Messages, fileOf(it))
		} else {
			m.Files = append(m.Files, fileOf(it))
		}
	}
	for _, it := range r.Other {
		m.Other = append(m.Other, fileOf(it))
	}
	for _, it := range r.Failed {
		m.Failed = append(m.Failed, fileOf(it))
	}
}
