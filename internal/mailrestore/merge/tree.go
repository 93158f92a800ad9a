package merge

import (
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// Dir is a live or a removed directory.
type Dir struct {
	Path   string
	Parent *Dir // nil for the mount point, and may be nil for a live directory

	Keywords []*File // its deleted maildir.KeywordsFile, newest first
	Rights   []*File // its maildir.RightsFiles
	Replaced bool    // another directory has its path now; the trash sets this only for an account

	Earlier *reach.Rights // in a snapshot

	// The rest describes a removed directory.
	Attr      objstore.Attr
	Volume    objstore.VolumeID // that has its entries
	Entries   []objstore.TrashID
	Deleted   int64
	FirstGone *File // the oldest file that went with this folder
	Bridged   int64 // when its oldest bridge was deleted, or 0
	ByServer  bool  // Dovecot deleted it, or a directory above
	missing   bool  // when the restore began to apply its plan
	unindexed bool  // it was restored without its index
	Children  []*Dir
	Control   []*File // newest first
	Users     int     // children and other files that are still in the trash
	Finished  bool    // restored or purged; its entries go with its last user
}

// Removed reports whether the directory has to be created before its files can return.
func (d *Dir) Removed() bool { return d.Attr.Ino != 0 }

// LiveAncestor returns the nearest directory at or above d that is not removed.
func (d *Dir) LiveAncestor() *Dir {
	for d.Removed() {
		d = d.Parent
	}
	return d
}

// RemovedTop returns the highest removed directory above d, or d itself.
func (d *Dir) RemovedTop() *Dir {
	for d.Parent != nil && d.Parent.Removed() {
		d = d.Parent
	}
	return d
}

// IsMaildir reports whether a removed directory was a Maildir folder.
func (d *Dir) IsMaildir() bool {
	return slices.ContainsFunc(d.Children, func(c *Dir) bool { return filepath.Base(c.Path) == "cur" })
}

// File is an offered entry that is not a directory. A snapshot's files have no time of deletion.
type File struct {
	objstore.TrashEntry
	From        mailmerge.Source
	Bad         *mailmerge.Live // the changed or unreadable copy that the message replaces
	Dir         *Dir
	WentWithDir bool  // it was still there when the removal of its directory began
	InIMAPTrash bool  // it was mail in the IMAP folder Trash
	Bridge      bool  // without it, that removal would seem to begin later
	HasEdits    bool  // it stays in the trash after its return, because the next rollback would take one of its edits for the original
	CompareErr  error // why it is unknown whether the account has it under another name

	Overwritten   *Overwritten // nil unless the trash has an earlier text of the file
	IsEarlierText bool         // this entry is one
}

// Path returns the file's place in the live account.
func (f *File) Path() string { return filepath.Join(f.Dir.Path, f.Name) }

// Offer gives access to the file's contents.
func (f *File) Offer() mailmerge.File {
	offer := mailmerge.File{From: f.From, Name: f.Name, Attr: f.Attr, Entry: f.Ino}
	if f.IsEarlierText {
		offer.EarlierTextOf = f.Overwritten.Ino
	}
	return offer
}

// OffersOf returns the Maildir messages among some files.
func OffersOf(files []*File) (offers []mailmerge.Offer) {
	for _, f := range files {
		if f.IsMessage() {
			offers = append(offers, mailmerge.Offer{File: f.Offer(), Folder: f.Folder().Path})
		}
	}
	return offers
}

// IsMessage reports whether the file was a message in a Maildir.
func (f *File) IsMessage() bool {
	return f.Dir.Parent != nil && maildir.IsMaildirMessage(filepath.Base(f.Dir.Path), f.Name)
}

// IsControl reports whether a mail server derives the file from a folder's contents.
// Such a file is valid only in the directory that it was made for. That includes the
// temporary file of a Dovecot process that has lost the race to create a lock.
func (f *File) IsControl() bool {
	return maildir.HasRole(f.Name, maildir.FolderBound) || f.Attr.Size == 0 && maildir.HasRole(f.Name, maildir.LockSource)
}

// Tree has the files and directories that an Origin offers of one volume, with the paths that they return to.
type Tree struct {
	From   mailmerge.Source
	Volume objstore.VolumeID
	Top    *Dir
	Files  []*File // newest first; without the control files of removed directories
	Dirs   []*Dir  // the removed ones, newest first
	Known  map[objstore.Ino]*Dir

	Subscriptions []*File // newest first

	// HasIndexes means that removed directories return with their UID lists, indexes and dbox files.
	HasIndexes bool
	// Salvage means that the source may be a failing disk, which the admin will empty. Each message is read only
	// once. It returns even without some keywords, and a folder with other rights stops only its own mail.
	Salvage bool
	// Moved means that the admin has chosen another account for the mail.
	Moved        bool
	Above        reach.Path // the directories that were above the account, if they are not the live ones
	LayoutAdvice string     // for mail in a format that the account no longer has

	dboxDirs map[string]bool // filled by hadDboxFile
	bucket   *bool           // set by IsBucket
}

// AddSubscriptions records a file if it is a list of subscriptions.
func (t *Tree) AddSubscriptions(f *File) {
	if f.Name == maildir.SubscriptionsFile && f.Attr.IsRegular() {
		t.Subscriptions = append(t.Subscriptions, f)
	}
}

// IsSdboxMessage reports whether the file was a message in an sdbox.
func (f *File) IsSdboxMessage() bool { return !f.IsMessage() && maildir.IsMessagePath(f.Path()) }

// WentWithTree reports whether a program such as rm has removed the file together with its directory.
func (f *File) WentWithTree() bool { return f.WentWithDir && !f.Dir.ByServer }
