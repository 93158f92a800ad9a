// Package mdbox repairs the storage directory of a live mdbox for a rollback, and finds the newer mail that it no longer shows.
//
// Dovecot appends messages to the files m.N. Its map index lists their places, and each folder's index lists their GUIDs.
// A rebuild finds each GUID again wherever it is stored, and drops the entries that have no text.
//
// A repair therefore changes no file. It sets the damaged ones aside, copies the messages that the map has
// in damaged or missing files to new files, and has Dovecot rebuild. Those messages keep their folders, flags and UIDs.
// Every step follows from the files and the map, so an interrupted repair can be repeated.
package mdbox

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"time"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
)

// Storage is the storage directory of one mdbox, live and in a backup.
type Storage struct {
	Mount *merge.Mount
	Path  string                // of the live directory, which may be missing
	Trash []objstore.TrashEntry // the account's deletions since the backup
	AsOf  time.Time             // that of the backup
	Since time.Time             // mail that was deleted earlier stays deleted
	Map   func(context.Context) (doveadm.Map, error)

	Dir     objstore.Ino             // in the backup
	Earlier map[string]objstore.Attr // its files, by name
	Copy    *os.Root                 // a local copy of the backup's whole mdbox
	Mapped  doveadm.Map              // its map
	Shown   map[string]bool          // the GUIDs in the backup's folders

	merged int // the map's second entries that repairs have removed; see Survey.Doubled
}

// file is a storage file, or what is left of one.
type file struct {
	dboxfile.Contents
	id      uint32
	name    string
	attr    objstore.Attr
	expired bool // it was deleted before Storage.Since

	// The store keeps a version of a file before each change in place. Dovecot makes one only to cut off a crashed append.
	origin    objstore.Ino // the file whose version this is, or its own inode
	preserved bool         // it is such a version
	lost      bool         // the trash lacks one

	byGUID map[string][]dboxfile.Record
}

// at returns the record of a place.
func (f *file) at(p doveadm.Place) (dboxfile.Record, bool) {
	i, found := slices.BinarySearchFunc(f.Records, p.Offset, func(r dboxfile.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
	if !found || f.Records[i].Size != p.Size {
		return dboxfile.Record{}, false
	}
	return f.Records[i], true
}

// withGUID returns the records of a message. A file can have it twice.
func (f *file) withGUID(guid string) []dboxfile.Record {
	if f.byGUID == nil {
		f.byGUID = map[string][]dboxfile.Record{}
		for _, r := range f.Records {
			f.byGUID[r.GUID()] = append(f.byGUID[r.GUID()], r)
		}
	}
	return f.byGUID[guid]
}

var numbered = regexp.MustCompile("^" + regexp.QuoteMeta(maildir.MdboxPrefix) + `(\d+)`)

// idOf also takes a name that has gained a suffix.
func idOf(name string) (id uint32, found bool) {
	match := numbered.FindStringSubmatch(name)
	if match == nil {
		return 0, false
	}
	n, err := strconv.ParseUint(match[1], 10, 32)
	return uint32(n), err == nil
}

func nameOf(id uint32) string { return fmt.Sprint(maildir.MdboxPrefix, id) }
