package mailmerge

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// MaxKeywordsSize limits how much of maildir.KeywordsFile is read.
const MaxKeywordsSize = 1 << 20

// ErrTooManyKeywords means that a folder has no letter left.
var ErrTooManyKeywords = errors.New("the folder already has 26 keywords")

func isKeywordLetter(r rune) bool { return r >= 'a' && r <= 'z' }

// HasKeywords reports whether the flags include a keyword letter.
func (n Name) HasKeywords() bool { return strings.ContainsFunc(n.Flags, isKeywordLetter) }

// WithoutUnnamed removes the keyword letters that have no name.
func (n Name) WithoutUnnamed(names maildir.Keywords) Name {
	n.Flags = strings.Map(func(r rune) rune {
		if isKeywordLetter(r) && names[r-'a'] == "" {
			return -1
		}
		return r
	}, n.Flags)
	return n
}

// Keywords reads an offered maildir.KeywordsFile.
func (f File) Keywords(ctx context.Context) (maildir.Keywords, error) {
	text, err := f.Text(ctx, MaxKeywordsSize)
	return maildir.ParseKeywords(text), err
}

// ReadKeywords returns the names of a folder's keyword letters.
func ReadKeywords(ctx context.Context, d Target, folder string) (maildir.Keywords, error) {
	text, err := d.Read(ctx, path.Join(folder, maildir.KeywordsFile), MaxKeywordsSize)
	return maildir.ParseKeywords(text), err
}

// TranslateKeywords returns a message's flags with this folder's keyword letters, which it defines
// if necessary. Names are those of the message's old folder. A letter without a name stays.
// After an error, the result lacks the keywords that have failed.
func (f *Folder) TranslateKeywords(ctx context.Context, flags string, names maildir.Keywords) (_ string, failed error) {
	var translated []rune
	for _, letter := range flags {
		if isKeywordLetter(letter) && names[letter-'a'] != "" {
			i, err := f.keywordIndex(ctx, names[letter-'a'], int(letter-'a'))
			if err != nil {
				failed = fmt.Errorf("add the keyword %q to %q: %w", names[letter-'a'], f.path, err)
				continue
			}
			letter = 'a' + rune(i)
		}
		translated = append(translated, letter)
	}
	slices.Sort(translated)
	return string(slices.Compact(translated)), failed
}

// keywordIndex can rely on the keywords that it has seen, because Dovecot never reassigns a letter.
func (f *Folder) keywordIndex(ctx context.Context, name string, preferred int) (i int, err error) {
	if f.keywords == (maildir.Keywords{}) {
		if f.keywords, err = ReadKeywords(ctx, f.to, f.path); err != nil {
			return 0, err
		}
	}
	k := f.keywords
	if i = k.Add(name, preferred); k != f.keywords && !f.dryRun {
		err = f.to.WithLock(ctx, f.file(maildir.UIDListLock), func() error {
			current, err := ReadKeywords(ctx, f.to, f.path)
			k = current
			if i = k.Add(name, preferred); err != nil || k == current {
				return err
			}
			return f.writeKeywords(ctx, k)
		})
	}
	if err != nil {
		return 0, err
	}
	if f.keywords = k; i < 0 {
		return 0, ErrTooManyKeywords
	}
	return i, nil
}

func (f *Folder) writeKeywords(ctx context.Context, k maildir.Keywords) error {
	const temporary = maildir.KeywordsFile + maildir.LockSuffix // as Dovecot names it
	dir, err := f.to.Stat(ctx, f.path)
	if err != nil {
		return err
	} else if dir == nil {
		return fs.ErrNotExist
	}
	old, err := f.to.Stat(ctx, f.file(maildir.KeywordsFile))
	if err != nil {
		return err
	}
	like := FileAttrIn(*dir)
	if old != nil { // Dovecot reads the file again only if its time has changed by a second
		like.Mtime = max(like.Mtime, old.Mtime+int64(time.Second))
	}
	return TextFile(temporary, k.String(), like).Replace(ctx, f.to, f.file(maildir.KeywordsFile))
}

// FileAttrIn returns the attributes for a mail server's new file in a directory.
func FileAttrIn(dir objstore.Attr) objstore.Attr {
	now := time.Now().UnixNano()
	return objstore.Attr{Mode: objstore.ModeRegular | dir.Mode&0o666, Uid: dir.Uid, Gid: dir.Gid, Atime: now, Mtime: now}
}
