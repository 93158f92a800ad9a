package mailimport

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
)

var (
	// alteredName matches the messages of older programs, and flags with any separator.
	alteredName = regexp.MustCompile(`^\d{9,}_|2,[A-Za-z]*$`)
	// changedColon matches the flags of a message whose name passed through a system
	// without colons. U+F03A and U+F022 are the substitutes of Cygwin and of macOS on SMB.
	changedColon = regexp.MustCompile(`(?:[;!_\x{f03a}\x{f022}\x{ff1a}]|%3[Aa])2(?:,|%2[Cc])([DFPRST]*[a-z]*)$`)
)

// isMaildir also recognizes a Maildir that lost its empty directories, as in an object store.
func isMaildir(path string, list []fs.DirEntry) bool {
	parts := 0
	for _, d := range list {
		switch name := d.Name(); {
		case d.IsDir() && maildir.IsPart(name):
			parts++
		case name == maildir.FolderMarkerFile || name == maildir.UIDListFile || name == maildir.CourierUIDList:
			return true
		}
	}
	if parts > 0 && isThunderbirdFolder(path, list) {
		return false
	}
	return parts == len(maildir.Parts) || parts > 0 && (parts == len(list) && filepath.Base(path)[0] == '.' || holdsMessages(path+"/cur") || holdsMessages(path+"/new"))
}

// IsSnapshotDir reports whether a directory shows the snapshots of a filer or a filesystem.
// A Maildir++ folder can have the same name.
func IsSnapshotDir(path string) bool {
	return slices.Contains([]string{".snapshot", ".snapshots", "~snapshot", "#snapshot", ".zfs"}, filepath.Base(path)) && !HasMaildirParts(path)
}

func isDbox(path string) bool {
	_, err := os.Lstat(path + "/" + maildir.DboxInbox)
	return err == nil
}

// sampleNames returns some names in a directory.
func sampleNames(dir string) []string {
	const sample = 20
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()   // it was only read
	names, _ := f.Readdirnames(sample) // the walk reports errors
	return names
}

func holdsMessages(dir string) bool {
	return slices.ContainsFunc(sampleNames(dir), func(name string) bool { return maildir.SuggestsMaildir(name) || alteredName.MatchString(name) })
}

// maildirName restores the colon in the name of a message.
func maildirName(name string) string {
	if strings.Contains(name, maildir.FlagsMark) {
		return name
	}
	return changedColon.ReplaceAllString(name, maildir.FlagsMark+"$1")
}

// isClutter recognizes what macOS, Windows and object storage tools add to a tree.
func isClutter(name string) bool {
	return strings.HasPrefix(name, "._") || strings.HasSuffix(name, "_$folder$") || strings.HasSuffix(name, ":Zone.Identifier") ||
		slices.Contains([]string{".DS_Store", "__MACOSX", "Thumbs.db", "desktop.ini", ".s3keep"}, name)
}

// isMboxIndex recognizes what Dovecot, Thunderbird, Apple Mail, Evolution and an export keep beside an mbox.
func isMboxIndex(name string) bool {
	return slices.Contains([]string{maildir.MboxIndexes, "table_of_contents", "Info.plist", ChecksumsFile, ManifestFile, ScriptsDir}, name) ||
		slices.Contains([]string{".msf", ".mozmsgs", ".cmeta"}, filepath.Ext(name)) || strings.Contains(name, ".ibex.index")
}

// isServerFile recognizes the files that a mail server reads as they are.
func isServerFile(path string) bool {
	name := filepath.Base(path)
	const roles = maildir.Metadata&^maildir.Subscriptions | maildir.Sieve // an mbox may be named subscriptions
	return maildir.HasRole(name, roles) || slices.Contains(subscriptionFiles, name) || maildir.IsDboxFile(path)
}

// isStrayMail reports whether a file that is copied as it is holds mail of an export.
func isStrayMail(e *entry) bool {
	c, _ := sniff(e.src) // the copy reports errors
	return !e.inMaildir && !e.private && (c.mbox || c.message)
}

// whyUnconverted describes a file outside a Maildir that is copied as it is. It returns
// "" for a file that needs no mention.
func whyUnconverted(e *entry) string {
	if isServerFile(e.src) || filepath.Base(e.src) == maildir.SubscriptionsFile {
		return ""
	}
	if st, err := os.Stat(e.src); err != nil || !st.Mode().IsRegular() {
		return ""
	}
	switch c, err := sniff(e.src); {
	case e.kind == symlinkKind && c.mbox:
		return "a symbolic link to an mbox; import its target"
	case e.kind == symlinkKind || err != nil: // the copy reports the error
		return ""
	case e.inMaildir && (c.mbox || c.message):
		return "mail outside cur and new, where no mail server looks"
	case e.inMaildir:
		return ""
	case c.mbox:
		return "it begins like an mbox, but is not among mail folders; to convert it, import it by itself"
	case e.private && !c.message:
		return ""
	case c.empty:
		return "an empty file"
	default:
		return c.other
	}
}
