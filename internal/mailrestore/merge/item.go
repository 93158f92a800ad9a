package merge

import (
	"path/filepath"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// Item is a deleted or a restored file.
type Item struct {
	Deleted time.Time `json:"deleted"`
	Folder  string    `json:"folder"` // the directory; for a message, the one that holds cur and new
	Name    string    `json:"name"`
	Path    string    `json:"path"`
	Size    uint64    `json:"size"`

	From    string `json:"from,omitempty"`
	Subject string `json:"subject,omitempty"`
	Error   string `json:"error,omitempty"` // why the file could not be read or restored

	Overwritten bool `json:"overwritten,omitempty"` // the file was not deleted then, but had this text until a program changed it

	Replaced string `json:"replaced,omitempty"` // the path of the changed or unreadable copy that a restore has removed
	// LostFlags means that the message may lack some keywords, or in an sdbox also its flags.
	LostFlags bool `json:"without_flags,omitempty"`

	Cause error `json:"-"` // of Error, if a copy or a directory has failed

	file *File
}

// Item describes the file at its earlier path.
func (f *File) Item() Item {
	it := Item{Deleted: time.Unix(0, f.Deleted), Folder: f.Dir.Path, Name: f.Name, Path: f.Path(), Size: f.Attr.Size, Overwritten: f.IsEarlierText, file: f}
	if f.IsMessage() {
		it.Folder = filepath.Dir(f.Dir.Path)
	}
	return it
}

// File returns nil for the failure of a directory or an account.
func (it Item) File() *File { return it.file }

// Ino returns the inode that the file had in its source.
func (it Item) Ino() objstore.Ino { return it.file.Ino }

// IsMessage reports whether a restored item is a Maildir message.
func (it Item) IsMessage() bool { return maildir.IsMessagePath(it.Path) }
