package mailimport

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailserver/doveadm"
)

// maxStagedBytes limits the plain text in the temporary directory. The last message may exceed it.
const maxStagedBytes = 256 << 20

// stage collects letters in one plain Maildir for each folder, and hands these over in batches.
type stage struct {
	dir string
	// It takes a Maildir away, and gets the keys of its letters.
	take func(dir, folder string, keys []string) error

	folders map[string]*stagedFolder
	bytes   int64

	// Dovecot assigns UIDs in the order of the names, and takes them as GUIDs.
	began  int64
	serial int
	random string
}

type stagedFolder struct {
	dir      string
	keywords maildir.Keywords
	keys     []string
	bytes    int64
}

func newStage(dir string, take func(dir, folder string, keys []string) error) *stage {
	return &stage{dir: dir, take: take, folders: map[string]*stagedFolder{}, began: time.Now().Unix(), random: rand.Text()[:12]}
}

// lettersFor defines the keywords of a message. It reports whether all of them have got a letter.
func lettersFor(keywords *maildir.Keywords, names []string) (letters []byte, all bool) {
	all = true
	for _, name := range names {
		if i := keywords.Add(name, 0); i < 0 {
			all = false
		} else {
			letters = append(letters, 'a'+byte(i))
		}
	}
	slices.Sort(letters)
	return slices.Compact(letters), all
}

func (s *stage) add(l *letter) error {
	f, err := s.folderFor(l)
	if err != nil {
		return err
	}
	s.serial++
	letters, _ := lettersFor(&f.keywords, l.keywords) // the scan has named those that no batch can hold
	name := fmt.Sprintf("%d.M%06dR%s.import%s%s%s", s.began, len(f.keys), s.random+fmt.Sprint(s.serial), maildir.FlagsMark, l.flags, letters)
	path := filepath.Join(f.dir, "cur", name)
	if err := errors.Join(os.WriteFile(path, l.text, 0o600), os.Chtimes(path, l.date, l.date)); err != nil {
		return fmt.Errorf("stage a message: %w", err)
	}
	size := int64(len(l.text))
	f.keys, f.bytes, s.bytes = append(f.keys, l.key), f.bytes+size, s.bytes+size
	if s.bytes >= maxStagedBytes {
		return s.flush()
	}
	return nil
}

// folderFor returns a Maildir that has room for a letter and its keywords.
func (s *stage) folderFor(l *letter) (*stagedFolder, error) {
	if f := s.folders[l.folder]; f != nil {
		keywords := f.keywords
		if _, fits := lettersFor(&keywords, l.keywords); fits && len(f.keys) < doveadm.MessagesPerImport {
			return f, nil
		}
		if err := s.handOver(l.folder); err != nil {
			return nil, err
		}
	}
	f := &stagedFolder{dir: filepath.Join(s.dir, fmt.Sprint("batch-", s.serial))}
	s.folders[l.folder] = f
	return f, os.MkdirAll(filepath.Join(f.dir, "cur"), 0o700)
}

func (s *stage) handOver(folder string) error {
	f := s.folders[folder]
	delete(s.folders, folder)
	s.bytes -= f.bytes
	if err := os.WriteFile(filepath.Join(f.dir, maildir.KeywordsFile), []byte(f.keywords.String()), 0o600); err != nil {
		return fmt.Errorf("stage the keywords: %w", err)
	}
	return s.take(f.dir, folder, f.keys)
}

// flush hands over all letters.
func (s *stage) flush() error {
	for _, folder := range slices.Sorted(maps.Keys(s.folders)) {
		if err := s.handOver(folder); err != nil {
			return err
		}
	}
	return nil
}
