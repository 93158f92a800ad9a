package mailmerge

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

var (
	deliveryName = regexp.MustCompile(`^\d{9,}\.[^,]*`)
	preciseName  = regexp.MustCompile(`^\d{9,}\.[^.]*M\d+[^.]*\.[^.]`) // a delivery's, with its microsecond and its host
	sizeField    = regexp.MustCompile(`,[SW]=\d+`)
	restoreMark  = regexp.MustCompile(`_restored\d+`)
)

// IsDeliveryName reports whether a name begins with a time, so that no other message has it.
func IsDeliveryName(name string) bool { return deliveryName.MatchString(name) }

// Name is the file name of a Maildir message.
type Name struct {
	Unique string
	Flags  string // letters; the small ones stand for keywords

	mark, suffix string
}

// ParseName ends the flags at the first character that is no letter. Another program may have added a suffix such as .locked.
func ParseName(name string) (n Name) {
	unique, flags, marked := strings.Cut(name, maildir.FlagsMark)
	if n.Unique = unique; marked {
		n.mark, n.suffix = maildir.FlagsMark, strings.TrimLeftFunc(flags, func(r rune) bool { return isKeywordLetter(r) || r >= 'A' && r <= 'Z' })
		n.Flags = strings.TrimSuffix(flags, n.suffix)
	}
	return n
}

func (n Name) String() string { return n.Unique + n.mark + n.Flags + n.suffix }

// sortedSuffix is what Dovecot makes of the flags and a suffix such as .bak, when it changes a flag. It sorts their characters.
var sortedSuffix = regexp.MustCompile(`^\.(D?F?P?R?S?T?)[a-z]+$`)

// FlagsOf returns a name with the flags of another, and without a suffix.
func (n Name) FlagsOf(other Name) Name {
	if sorted := sortedSuffix.FindStringSubmatch(other.suffix); sorted != nil && other.Flags == "" {
		other.Flags = sorted[1]
	}
	return Name{Unique: n.Unique, Flags: other.Flags, mark: other.mark}
}

// GainedSuffix reports whether a program has added a suffix after the flags of an earlier name. A comma begins a field of the Maildir format.
func (n Name) GainedSuffix(earlier Name) bool {
	return n.suffix != earlier.suffix && n.suffix != "" && n.suffix[0] != ','
}

// extends reports whether a name is that of a message with an extension such as .gz.
func extends(name, message string) bool {
	return ParseName(name).GainedSuffix(ParseName(message)) || slices.Contains(stems(name), nameKey(message))
}

// Identity returns the part of a message's name that neither its flags nor ReturningName change.
func Identity(name string) string { return restoreMark.ReplaceAllString(maildir.UniqueName(name), "") }

// nameKey is Identity without the sizes, which Dovecot corrects in the name of an overwritten message.
func nameKey(name string) string { return sizeField.ReplaceAllString(Identity(name), "") }

// stems returns the nameKeys of the messages to whose names a program may have added extensions such as .locked.
// Without flags, those become a part of the unique name. Only a preciseName begins the name of no other message.
func stems(name string) (keys []string) {
	for key := nameKey(name); ; keys = append(keys, key) {
		if key = strings.TrimSuffix(key, path.Ext(key)); !preciseName.MatchString(key) {
			return keys
		}
	}
}

// Keys identifies the messages of which a file may be a version: that of its name, and then those whose names it extends.
func Keys(name string) []string { return append([]string{nameKey(name)}, stems(name)...) }

// MayBeUploads reports whether two files with equal time and contents look like separate uploads of one message,
// as a migration makes for each label. Those have a past time in whole seconds, and the same size fields
// in their names. Only a move or a copy gives a name W= without S=.
func MayBeUploads(name, other string, a objstore.Attr) bool {
	if a.Mtime%int64(time.Second) != 0 || wasDelivered(name, a) || wasDelivered(other, a) {
		return false
	}
	fields := maildir.SizeFields(name)
	return fields == maildir.SizeFields(other) && !strings.HasPrefix(fields, "W=")
}

// ReturningName returns the unique name for a message that has been in this folder before.
// Part is cur or new. A UID list outside the folder may still name the message, as with
// Dovecot's CONTROL option. Only a new name then gives it a new UID.
func (f *Folder) ReturningName(ctx context.Context, part, unique string, a objstore.Attr) (string, error) {
	for _, list := range []string{maildir.UIDListFile, maildir.CourierUIDList} {
		if found, err := f.to.Stat(ctx, f.file(list)); err != nil || found != nil {
			return unique, err
		}
	}
	index, err := f.to.Stat(ctx, f.file(maildir.IndexLogFile))
	if indexed := strings.Contains(unique, ",W=") || part == "cur" && (index != nil || wasDelivered(unique, a)); err != nil || !indexed {
		return unique, err
	}
	return deliveryName.ReplaceAllString(Identity(unique), fmt.Sprint("${0}_restored", a.Ino.Local())), nil
}

// wasDelivered reports whether a file's name begins with the time at which it was written, as
// delivery agents name messages. A tree that no mail server uses keeps its names.
func wasDelivered(name string, a objstore.Attr) bool {
	prefix, _, _ := strings.Cut(name, ".")
	seconds, err := strconv.ParseInt(prefix, 10, 64)
	return err == nil && time.Unix(seconds, 0).Sub(time.Unix(0, a.Mtime)).Abs() < time.Hour
}

// ReplacementName returns the unique name of the message that replaces a bad copy. Under the old name, Dovecot would
// keep the UID, and serve the bad copy's cached headers. Offered is the message's name, which has the right sizes.
func ReplacementName(bad *Live, offered string) string {
	name := Identity(offered)
	end := strings.Index(name+",", ",")
	return fmt.Sprint(name[:end], "_restored", bad.Attr.Ino.Local(), name[end:])
}

// Replacements has the messages that have taken the places of bad copies, in whichever folder they are now.
type Replacements map[string]objstore.Attr

// Add takes any message.
func (r Replacements) Add(name string, a objstore.Attr) {
	if restoreMark.MatchString(name) {
		r[sizeField.ReplaceAllString(maildir.UniqueName(name), "")] = a
	}
}

// Has reports whether a file is a bad copy that was replaced.
func (r Replacements) Has(f File) bool {
	return slices.ContainsFunc(Keys(f.Name), func(key string) bool {
		a, found := r[ReplacementName(&Live{Attr: f.Attr}, key)]
		return found && !LooksAlike(a, f.Attr)
	})
}
