package mailexport

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"golang.org/x/text/unicode/norm"

	"pillarbox/internal/migrate/mailimport"
)

// Thunderbird opens a folder only under a file name that it would choose itself. It replaces a name with one of these
// characters, or a longer one, by a hash. The dot is legal, but would let a folder end like Thunderbird's other files.
const (
	notInPaths   = `/\:*?"<>|`
	notInFolders = notInPaths + ";#."
	notAtEnd     = " ~."
	maxNameUnits = 55  // of UTF-16
	maxPathUnits = 240 // for the names of accounts and scripts
)

// urlEscape is decoded by Thunderbird, which then looks for another file.
var urlEscape = regexp.MustCompile(`%([[:xdigit:]]{2})`)

// mbox is a folder and its name in the zip.
type mbox struct {
	*folder
	file    string
	isFirst bool // of the folders with its name; a Maildir can have two directories for one
}

// key identifies a name. IMAP ignores the case of INBOX.
func key(levels []string) string {
	if len(levels) > 0 && strings.EqualFold(levels[0], inbox) {
		levels = slices.Concat([]string{inbox}, levels[1:])
	}
	return strings.Join(levels, "\x00")
}

// withFiles gives each folder its name in the zip. It adds the missing parents, because Thunderbird
// shows the directory NAME.sbd only beside a file NAME.
func withFiles(l listing) (all []mbox) {
	folders := slices.SortedFunc(maps.Values(l), func(a, b *folder) int {
		return cmp.Or(strings.Compare(key(a.levels), key(b.levels)), strings.Compare(a.id, b.id))
	})
	fileOf, names := map[string]string{}, fileNames{strings.ToLower(mailimport.ChecksumsFile): true}
	var add func(f *folder)
	add = func(f *folder) {
		dir, last := "", len(f.levels)-1
		if parent := f.levels[:last]; last > 0 {
			if fileOf[key(parent)] == "" {
				add(&folder{levels: parent})
			}
			dir = fileOf[key(parent)] + ".sbd/"
		}
		name := folderFileName(f.levels[last])
		if key(f.levels) == inbox {
			name = "Inbox"
		}
		file := names.unique(dir, name, maxNameUnits)
		isFirst := fileOf[key(f.levels)] == ""
		if isFirst {
			fileOf[key(f.levels)] = file
		}
		all = append(all, mbox{f, file, isFirst})
	}
	for _, f := range folders {
		add(f)
	}
	return all
}

func folderFileName(level string) string {
	name := portable(urlEscape.ReplaceAllString(level, "_$1"), notInFolders)
	if strings.HasPrefix(name, "feeditems_error") || mailimport.IsNoFolderName(name) { // Thunderbird or an import would ignore it
		return "_" + name
	}
	return name
}

// portable replaces control characters and some others, and avoids Windows's names of devices.
func portable(name, illegal string) string {
	name = strings.Map(func(r rune) rune {
		if strings.ContainsRune(illegal, r) || unicode.IsControl(r) {
			return '_'
		}
		return r
	}, name)
	stem, _, _ := strings.Cut(strings.ToUpper(name), ".")
	isPort := len(stem) == 4 && (stem[:3] == "COM" || stem[:3] == "LPT") && unicode.IsDigit(rune(stem[3]))
	if isPort || slices.Contains([]string{"", "CON", "PRN", "AUX", "NUL"}, stem) {
		return "_" + name
	}
	return name
}

// fileNames has the paths in a zip as Windows and macOS compare them.
type fileNames map[string]bool

// unique returns a new path in a directory, which is empty or ends with a slash.
func (taken fileNames) unique(dir, name string, maxUnits int) string {
	for n, suffix := 1, ""; ; n++ {
		path := dir + shortened(name, maxUnits-len(suffix)) + suffix
		if last := len(path) - 1; strings.IndexByte(notAtEnd, path[last]) >= 0 {
			path = path[:last] + "_"
		}
		if key := strings.ToLower(norm.NFC.String(path)); !taken[key] {
			taken[key] = true
			return path
		}
		if suffix = "_"; n > 1 {
			suffix += strconv.Itoa(n)
		}
	}
}

// shortened keeps the characters that fit into so many units of UTF-16.
func shortened(name string, units int) string {
	for i, r := range name {
		if units -= utf16.RuneLen(r); units < 0 {
			return name[:i]
		}
	}
	return name
}
