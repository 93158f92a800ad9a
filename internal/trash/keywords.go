package trash

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mountpoint"
)

const maxKeywords = 1 << 20 // bytes of maildir.KeywordsFile

// letterMap translates the keyword letters of one folder to those of another.
type letterMap map[rune]rune

func isKeywordLetter(r rune) bool { return r >= 'a' && r <= 'z' }

func readKeywords(dir *os.File) (maildir.Keywords, error) {
	f, err := openAt(dir, maildir.KeywordsFile, unix.O_RDONLY, 0)
	if errors.Is(err, unix.ENOENT) {
		return maildir.Keywords{}, nil
	}
	if err != nil {
		return maildir.Keywords{}, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxKeywords))
	return maildir.ParseKeywords(string(text)), errors.Join(err, f.Close())
}

const noteKeywords = "the names of some keywords are not in their folder; with Dovecot's CONTROL option, restore the whole account without --to"

// keywordSource is where the letters of a message are defined.
type keywordSource struct {
	folder  *directory
	deleted *file // nil for the folder's live file
}

// keywordSourceOf finds the file that was current when a message was deleted. A removal of
// the folder's contents may have taken that file first.
func keywordSourceOf(message *file) keywordSource {
	s := keywordSource{folder: message.dir.parent}
	for _, f := range s.folder.keywords {
		sameRemoval := message.dir.removed() && time.Duration(message.Deleted-f.Deleted) < removalTime
		if f.Deleted >= message.Deleted || s.deleted == nil && (s.folder.removed() || sameRemoval) {
			s.deleted = f
		}
	}
	return s
}

func (r *restore) keywordsOf(ctx context.Context, s keywordSource) (k maildir.Keywords, err error) {
	if s.deleted == nil && !s.folder.removed() {
		err = r.inDir(s.folder.path, func(dir *os.File) (err error) {
			k, err = readKeywords(dir)
			return err
		})
	}
	if s.deleted == nil && err == nil && k == (maildir.Keywords{}) && len(s.folder.keywords) > 0 {
		s.deleted = s.folder.keywords[0]
	}
	if s.deleted == nil {
		return k, err
	}
	var text strings.Builder
	err = r.read(ctx, &text, s.deleted, maxKeywords)
	return maildir.ParseKeywords(text.String()), err
}

// translateKeywords returns a message's flags with the keyword letters of its new folder.
func (r *restore) translateKeywords(ctx context.Context, flags string, from keywordSource, to *folder) (string, error) {
	if to.letters[from] == nil {
		to.letters[from] = letterMap{}
	}
	letters, translated := to.letters[from], []rune(flags)
	for i, letter := range translated {
		if isKeywordLetter(letter) && letters[letter] == 0 {
			names, err := r.keywordsOf(ctx, from)
			if err == nil {
				letters[letter], err = r.addKeyword(ctx, to.path, names[letter-'a'], letter)
			}
			if err != nil {
				return "", fmt.Errorf("copy the keywords of %s: %w", from.folder.path, err)
			}
			if names[letter-'a'] == "" && (r.To.IsSet() || mountpoint.Within(r.Path, from.folder.path)) {
				r.note(noteKeywords)
			}
		}
		if isKeywordLetter(letter) {
			translated[i] = letters[letter]
		}
	}
	slices.Sort(translated)
	return string(translated), nil
}

// addKeyword returns the letter of a keyword in a folder. A letter without a name stays.
func (r *restore) addKeyword(ctx context.Context, path, name string, letter rune) (rune, error) {
	if name == "" {
		return letter, nil
	}
	i := -1
	err := r.inDir(path, func(dir *os.File) error {
		return maildir.WithLock(ctx, dir, maildir.UIDListLock, func() error {
			k, err := readKeywords(dir)
			if err != nil {
				return err
			}
			before := k
			if i = k.Add(name, int(letter-'a')); i < 0 {
				return fmt.Errorf("%s already has %d keywords; restore to a new folder with --to", path, len(k))
			}
			if k == before {
				return nil
			}
			return r.writeKeywords(ctx, dir, k)
		})
	})
	if err != nil {
		return 0, err
	}
	return 'a' + rune(i), nil
}

func (r *restore) writeKeywords(ctx context.Context, dir *os.File, k maildir.Keywords) error {
	const temporary = maildir.KeywordsFile + ".lock" // as Dovecot names it
	like, err := fileAttrIn(dir.Name())
	if err != nil {
		return err
	}
	// Dovecot reads the file again only if its time has changed by a second.
	fd, old := int(dir.Fd()), unix.Stat_t{}
	if unix.Fstatat(fd, maildir.KeywordsFile, &old, unix.AT_SYMLINK_NOFOLLOW) == nil {
		like.Mtime = max(like.Mtime, old.Mtim.Nano()+int64(time.Second))
	}
	_ = unix.Unlinkat(fd, temporary, 0) // only a crash leaves one
	err = r.createFile(ctx, dir, temporary, like, func(f *os.File) error {
		_, err := f.WriteString(k.String())
		return err
	})
	if err != nil {
		return err
	}
	return os.NewSyscallError("rename", unix.Renameat(fd, temporary, fd, maildir.KeywordsFile))
}
