package trash

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	keywordsFile = "dovecot-keywords"
	keywordsLock = "dovecot-uidlist.lock" // Dovecot holds it to change keywordsFile
	lockTimeout  = 2 * time.Minute
	maxKeywords  = 1 << 20 // bytes of keywordsFile
)

// keywords holds the names of a folder's keyword letters a to z.
type keywords [26]string

// letterMap translates the keyword letters of one folder to those of another.
type letterMap map[rune]rune

func isKeywordLetter(r rune) bool { return r >= 'a' && r <= 'z' }

// parseKeywords reads lines of an index and a name. Like Dovecot, it skips other lines.
func parseKeywords(text string) (k keywords) {
	for line := range strings.Lines(text) {
		number, name, _ := strings.Cut(strings.TrimRight(line, "\r\n"), " ")
		if i, err := strconv.Atoi(number); err == nil && i >= 0 && i < len(k) {
			k[i] = name
		}
	}
	return k
}

func (k *keywords) String() string {
	var text strings.Builder
	for i, name := range k {
		if name != "" {
			fmt.Fprintf(&text, "%d %s\n", i, name)
		}
	}
	return text.String()
}

// add returns the index of a keyword, which it adds if necessary, preferably at the
// given index. It returns -1 if all letters are taken.
func (k *keywords) add(name string, preferred int) int {
	i := slices.IndexFunc(k[:], func(have string) bool { return strings.EqualFold(have, name) })
	if i >= 0 {
		return i
	}
	if i = preferred; k[i] != "" {
		i = slices.Index(k[:], "")
	}
	if i >= 0 {
		k[i] = name
	}
	return i
}

func readKeywords(dir *os.File) (keywords, error) {
	f, err := openAt(dir, keywordsFile, unix.O_RDONLY, 0)
	if errors.Is(err, unix.ENOENT) {
		return keywords{}, nil
	}
	if err != nil {
		return keywords{}, err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxKeywords))
	return parseKeywords(string(text)), errors.Join(err, f.Close())
}

func (r *restore) keywordsOf(ctx context.Context, d *directory) (k keywords, err error) {
	if !d.removed() {
		err = r.inDir(d.path, func(dir *os.File) (err error) {
			k, err = readKeywords(dir)
			return err
		})
		return k, err
	}
	var text strings.Builder
	if i := slices.IndexFunc(d.control, func(f *file) bool { return f.Name == keywordsFile }); i >= 0 {
		err = r.read(ctx, &text, d.control[i], maxKeywords)
	}
	return parseKeywords(text.String()), err
}

// translateKeywords returns a message's flags with the keyword letters of its new folder.
func (r *restore) translateKeywords(ctx context.Context, flags string, from *directory, to *folder) (string, error) {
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
				return "", fmt.Errorf("copy the keywords of %s: %w", from.path, err)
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
		return withKeywordsLock(ctx, dir, func() error {
			k, err := readKeywords(dir)
			if err != nil {
				return err
			}
			before := k
			if i = k.add(name, int(letter-'a')); i < 0 {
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

func (r *restore) writeKeywords(ctx context.Context, dir *os.File, k keywords) error {
	const temporary = keywordsFile + ".lock" // as Dovecot names it
	like, err := fileAttrIn(dir.Name())
	if err != nil {
		return err
	}
	// Dovecot reads the file again only if its time has changed by a second.
	fd, old := int(dir.Fd()), unix.Stat_t{}
	if unix.Fstatat(fd, keywordsFile, &old, unix.AT_SYMLINK_NOFOLLOW) == nil {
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
	return os.NewSyscallError("rename", unix.Renameat(fd, temporary, fd, keywordsFile))
}

func withKeywordsLock(ctx context.Context, dir *os.File, fn func() error) error {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for {
		lock, err := openAt(dir, keywordsLock, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, 0o644)
		if err == nil {
			return errors.Join(lock.Close(), fn(), unix.Unlinkat(int(dir.Fd()), keywordsLock, 0))
		}
		if !errors.Is(err, unix.EEXIST) {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("wait for the lock %s in %s: %w", keywordsLock, dir.Name(), context.Cause(ctx))
		}
	}
}
