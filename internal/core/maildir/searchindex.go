package maildir

import (
	"regexp"
	"slices"
	"strings"
)

// XapianVersionFile is the file of a Xapian database that each commit replaces by a rename.
const XapianVersionFile = "iamglass"

// XapianTables hold the data of a Xapian database.
var XapianTables = []string{"postlist.glass", "termlist.glass", "position.glass", "docdata.glass", "spelling.glass", "synonym.glass"}

var xapianExpunges = regexp.MustCompile(`^db_[0-9a-f]{32}_exp\.db(-journal)?$`)

// SearchIndexDirs are the directories in which Dovecot's plugins keep Xapian databases.
var SearchIndexDirs = []string{"xapian-indexes", "fts-flatcurve"}

// IsSearchIndex reports whether a file with this name is part of a Xapian or Squat
// full-text index, which the mail server can rebuild from the mail.
func IsSearchIndex(name string) bool {
	switch name {
	case XapianVersionFile, "v.tmp", "flintlock", "flatcurve-lock", "cyrus.squat", "cyrus.squat.NEW":
		return true
	}
	return slices.Contains(XapianTables, name) || strings.HasPrefix(name, "dovecot.index.search") ||
		strings.HasPrefix(name, "db_") && xapianExpunges.MatchString(name)
}
