package mailmerge

import (
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"pillarbox/objstore"
)

// ScriptCopies takes the files of one folder. For each that has the name of another and an extension, it returns that other one.
// Among files that differ only in their suffixes, one stands for the message.
func ScriptCopies(paths []string) map[string]string {
	messages, copies := map[string]string{}, map[string]string{}
	for _, file := range paths {
		name := path.Base(file)
		if key := nameKey(name); messages[key] == "" || !ParseName(name).GainedSuffix(Name{}) {
			messages[key] = file
		}
	}
	for _, file := range paths {
		name := path.Base(file)
		for _, key := range Keys(name) { // the shortest counts
			if message, found := messages[key]; found && extends(name, path.Base(message)) {
				copies[file] = message
			}
		}
	}
	return copies
}

// Sizes returns the fields of a name that state sizes, each with its comma.
func Sizes(name string) string { return strings.Join(sizeField.FindAllString(name, -1), "") }

// generatedName has the second and the microsecond at which Dovecot has made it.
var generatedName = regexp.MustCompile(`^(\d{9,10})\.M(\d{1,6})P\d`)

// WasNamedLater reports whether Dovecot has generated a name after the file was created. It does so for a moved or copied
// message whose name is taken, and for one of two files with the same unique name. A delivery has its name first.
func WasNamedLater(name string, a objstore.Attr) bool {
	parts := generatedName.FindStringSubmatch(name)
	if parts == nil {
		return false
	}
	seconds, _ := strconv.ParseInt(parts[1], 10, 64)
	micros, _ := strconv.ParseInt(parts[2], 10, 64)
	if a.Atime%int64(time.Second) == 0 { // Dovecot has set it, without the fraction
		micros = 0
	}
	return time.Unix(seconds, micros*int64(time.Microsecond)).After(time.Unix(0, a.Atime))
}
