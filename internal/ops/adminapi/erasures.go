package adminapi

import (
	"net/http"

	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
)

// The routes of an erasure.
var (
	Erasures    = Route[None, Result[ship.Erasures]]{endpoint{http.MethodGet, "/erasures", readOnly}, 0}
	SaveErasure = Change[ship.Erasure, None]{
		endpoint: endpoint{http.MethodPost, "/erasures/save", auditedByCaller(audit.Erase, audit.EraseCancel, audit.DestroyKeys)},
	}
	// WhyNotWriter returns the result of shipping.WhyNotWriter.
	WhyNotWriter = Route[ship.Mark, Result[NotWriter]]{endpoint{http.MethodPost, "/backup/writer", readOnly}, 0}
	// ListDirectories reads only the root volume. DescribeDirectories completes some of its entries, and omits those that are gone.
	ListDirectories     = Route[None, Result[Directories]]{endpoint{http.MethodGet, "/erasures/directories", readOnly}, 0}
	DescribeDirectories = Route[[]Directory, Result[[]Directory]]{endpoint{http.MethodPost, "/erasures/describe", readOnly}, 0}
)

// NotWriter says why a store may not write to a backup location, or why only the admin can know.
type NotWriter struct{ Refusal, Doubt string }

// Directories are the accounts of a store, and the directories above them, also the removed ones.
type Directories struct {
	FSID       string
	HasStandby bool
	Copies     []byte      // Directory.Copies of the root directory, which is not listed
	List       []Directory // each before those in it
}

// Directory has bytes for names, because those need not be UTF-8.
type Directory struct {
	ID      objstore.Identity
	Parent  objstore.Ino
	Path    []byte // from the root of the store
	Removed bool   `json:",omitempty"`

	// These count the entries of a directory above accounts.
	Files int            `json:",omitempty"`
	Mail  ship.MailCount `json:",omitzero"`

	// These are the values of mailmerge.FormerAttr, objstore.EarlierPathsAttr and migration.OriginAttr, and of all attributes of package copynote.
	Former, Earlier, Origin, Copies []byte `json:",omitempty"`
}
