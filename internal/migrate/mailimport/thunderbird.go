package mailimport

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"pillarbox/internal/migrate/uncached"
)

// Thunderbird can store one file for each message. Its folders then look like Maildirs, but they have no
// directory new, the flags are in the messages' headers, and subfolders lie in NAME.sbd as they do for an mbox.

// thunderbirdName matches the name of such a message. Old versions use the time in microseconds.
var thunderbirdName = regexp.MustCompile(`(?i)\.eml$|^\d{15,}(-\d+)?$`)

// isThunderbirdFolder takes a directory and its entries.
func isThunderbirdFolder(path string, list []fs.DirEntry) bool {
	isOther := func(d fs.DirEntry) bool { return d.Name() != "cur" && d.Name() != "tmp" && !isClutter(d.Name()) }
	if slices.ContainsFunc(list, isOther) || isDotted(path) || !isDir(path+"/cur") {
		return false
	}
	names := sampleNames(path + "/cur")
	return !slices.ContainsFunc(names, func(name string) bool { return !thunderbirdName.MatchString(name) && !isClutter(name) })
}

// hasThunderbirdInbox reports whether a directory has such a folder as its inbox.
func (l *listing) hasThunderbirdInbox() bool {
	return slices.ContainsFunc(l.entries, func(d fs.DirEntry) bool {
		if !d.IsDir() || !isInbox(d.Name()) {
			return false
		}
		path := filepath.Join(l.path, d.Name())
		list, _ := os.ReadDir(path) // the walk reports errors
		return isThunderbirdFolder(path, list)
	})
}

// thunderbirdMessages returns the sorted paths of a folder's messages. An empty file is none.
func thunderbirdMessages(folder string) (paths []string, _ error) {
	list, err := uncached.ReadDir(folder + "/cur")
	for _, d := range list {
		info, statErr := d.Info() // its reader reports the error again
		isEmpty := statErr == nil && info.Size() == 0
		if d.Type().IsRegular() && !isClutter(d.Name()) && !isEmpty {
			paths = append(paths, filepath.Join(folder, "cur", d.Name()))
		}
	}
	return paths, err
}
