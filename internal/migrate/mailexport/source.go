package mailexport

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"pillarbox/internal/core/decompress"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/migrate/mailimport"
)

const (
	inbox           = "INBOX"
	maxKeywordsSize = 1 << 20
	// maxAttempts limits how often one message is looked up again, because the user changes its flags.
	maxAttempts = 10
)

// unreadable has the starts of Dovecot's formats that only Dovecot can read: mail_crypt and LZ4.
var unreadable = []string{"CRYPTED\x03\x07", "Dovecot-LZ4"}

const convertAdvice = "copy the mail with 'doveadm backup -u USER maildir:DIR', without encryption or compression, and export DIR"

// source is a Maildir. No link leads out of it.
type source struct {
	root *os.Root
	only []string // the levels of the selected folder

	others []string // further Maildirs in the selected home, such as that of public folders
}

// folder is a Maildir folder. A parent that exists only as a name has no directory.
type folder struct {
	dir      string
	levels   []string          // in modified UTF-7
	messages map[string]string // paths by unique name
	order    []string          // the unique names at the start, which begin with the time of delivery
	keywords maildir.Keywords
	file     string // in the zip
}

func (f *folder) key() string { return strings.Join(f.levels, "/") }

func (f *folder) name() string {
	levels := slices.Clone(f.levels)
	for i, level := range levels {
		levels[i] = decoded(level)
	}
	return strings.Join(levels, "/")
}

func isMaildir(dir string) bool {
	info, err := os.Lstat(dir)
	return err == nil && info.IsDir() && mailimport.HasMaildirParts(dir)
}

// hasFolders reports whether a directory has Maildir++ folders. A namespace of public folders has no inbox.
func hasFolders(dir string) bool {
	entries, _ := os.ReadDir(dir) // a file has none
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name()[0] == '.' && isMaildir(filepath.Join(dir, e.Name())) })
}

// othersBeside returns the Maildirs in a home, apart from top.
func othersBeside(home, top string) (others []string) {
	if home == top {
		return nil
	}
	entries, _ := os.ReadDir(home) // top was found in it
	for _, e := range entries {
		if dir := filepath.Join(home, e.Name()); e.IsDir() && dir != filepath.Clean(top) && (isMaildir(dir) || hasFolders(dir)) {
			others = append(others, dir)
		}
	}
	return others
}

func openSource(path string) (_ *source, err error) {
	if _, err := os.Stat(path); err != nil {
		return nil, err
	}
	var top string
	s := &source{}
	if homes := []string{path, path + "/Maildir", path + "/maildir", path + "/.maildir", path + "/mail"}; slices.ContainsFunc(homes, isMaildir) {
		top = homes[slices.IndexFunc(homes, isMaildir)]
		s.others = othersBeside(path, top)
	} else if mailimport.IsHome(path) {
		return nil, fmt.Errorf("%s has dbox mail, or a link in place of its Maildir; %s", path, convertAdvice)
	} else if hasFolders(path) {
		top = path
	} else {
		return nil, fmt.Errorf("%s is neither a user's home nor a Maildir folder", path)
	}
	for top != "/" && isMaildir(filepath.Dir(top)) {
		top, s.only = filepath.Dir(top), append(levelsOf(filepath.Base(top)), s.only...)
	}
	s.root, err = os.OpenRoot(top)
	return s, err
}

// levelsOf returns the levels that a directory adds to a folder's name, in Maildir++ or with LAYOUT=fs.
func levelsOf(dir string) []string {
	if dir[0] != '.' {
		return []string{dir}
	}
	return strings.FieldsFunc(dir, func(r rune) bool { return r == '.' })
}

func (s *source) readDir(dir string) ([]fs.DirEntry, error) {
	f, err := s.root.OpenFile(dir, syscall.O_DIRECTORY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	entries, err := f.ReadDir(-1)
	return entries, errors.Join(err, f.Close())
}

// list returns the selected folders with their messages, and what it has left out.
func (s *source) list() (folders []*folder, skipped []Problem, _ error) {
	skip := func(path string) {
		skipped = append(skipped, Problem{filepath.Join(s.root.Name(), path), "it is a symbolic link"})
	}
	for _, dir := range s.others {
		skipped = append(skipped, Problem{dir, "it is another Maildir; export it by itself"})
	}
	selected := func(levels []string) bool {
		return len(levels) >= len(s.only) && slices.Equal(levels[:len(s.only)], s.only)
	}
	var walk func(dir string, levels []string) error
	walk = func(dir string, levels []string) error {
		entries, err := s.readDir(dir)
		if selected(levels) && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return maildir.IsMessagePart(e.Name()) }) {
			f := &folder{dir: dir, levels: levels, messages: map[string]string{}}
			if len(levels) == 0 {
				f.levels = []string{inbox}
			}
			// A listing can miss a file that is renamed meanwhile.
			folders, err = append(folders, f), errors.Join(err, s.listMessages(f, skip), s.listMessages(f, func(string) {}))
			f.order = slices.Sorted(maps.Keys(f.messages))
		}
		for _, e := range entries {
			switch below := slices.Concat(levels, levelsOf(e.Name())); {
			case err != nil || maildir.IsPart(e.Name()) || maildir.IsDeletedFolder(e.Name()) || len(below) == len(levels):
			case e.IsDir():
				err = walk(filepath.Join(dir, e.Name()), below)
			case e.Type() == fs.ModeSymlink && e.Name()[0] == '.' && selected(below):
				skip(filepath.Join(dir, e.Name()))
			}
		}
		return err
	}
	err := walk(".", nil)
	return folders, skipped, err
}

// listMessages adds the folder's current files. It reads new first, because messages move from there to cur.
func (s *source) listMessages(f *folder, skip func(path string)) error {
	for _, part := range maildir.MessageParts {
		entries, err := s.readDir(filepath.Join(f.dir, part))
		if err != nil {
			return err
		}
		for _, e := range entries {
			switch path, unique := filepath.Join(f.dir, part, e.Name()), maildir.UniqueName(e.Name()); {
			case !maildir.IsMessage(part, e.Name()):
			case e.Type() == fs.ModeSymlink:
				skip(path)
			case e.Type().IsRegular():
				if s.isAnother(f.messages[unique], path) {
					unique = path
				}
				f.messages[unique] = path
			}
		}
	}
	return nil
}

// isAnother reports whether a path that was listed earlier is another file with the same unique name, and not a former name.
func (s *source) isAnother(earlier, path string) bool {
	if earlier == "" || earlier == path {
		return false
	}
	_, err := s.root.Lstat(earlier)
	return err == nil
}

// read fails with fs.ErrNotExist if the message has left the folder.
func (s *source) read(f *folder, unique string) (*message, error) {
	for range maxAttempts {
		path := f.messages[unique]
		m, err := s.readFile(f, path)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESTALE) {
			return m, err
		}
		if err := s.listMessages(f, func(string) {}); err != nil {
			return nil, err
		}
		if _, err := s.root.Lstat(path); f.messages[unique] == path && errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return nil, errors.New("it keeps changing its name")
}

func (s *source) readAll(path string, limit int64) (_ []byte, _ fs.FileInfo, err error) {
	file, err := s.root.OpenFile(path, syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return nil, nil, err
	} else if info.Size() > limit {
		return nil, nil, fmt.Errorf("%s has more than %d bytes", path, limit)
	}
	text := make([]byte, info.Size())
	_, err = io.ReadFull(file, text)
	return text, info, err
}

func (s *source) readFile(f *folder, path string) (*message, error) {
	text, info, err := s.readAll(path, mailimport.MaxExportedSize)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(unreadable, func(start string) bool { return bytes.HasPrefix(text, []byte(start)) }) {
		return nil, errors.New("only Dovecot can read it; " + convertAdvice)
	}
	m := &message{arrival: info.ModTime()}
	if m.text, err = decompress.Message(text); err != nil {
		return nil, fmt.Errorf("decompress it: %w", err)
	}
	for _, flag := range mailmerge.ParseName(filepath.Base(path)).Flags {
		if strings.ContainsRune("DFPRST", flag) {
			m.flags += string(flag)
		} else if flag >= 'a' && flag <= 'z' {
			name, err := s.keyword(f, int(flag-'a'))
			if err != nil {
				return nil, err
			}
			m.keywords = append(m.keywords, strings.Fields(name)...)
		}
	}
	return m, nil
}

// keyword returns "" for a letter without a name. The user may define one at any time.
func (s *source) keyword(f *folder, i int) (string, error) {
	if f.keywords[i] == "" {
		text, _, err := s.readAll(filepath.Join(f.dir, maildir.KeywordsFile), maxKeywordsSize)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
		f.keywords = maildir.ParseKeywords(string(text))
	}
	return f.keywords[i], nil
}

// checkMoves fails if a message that has left its folder may be in another one now. A move keeps the file's time.
func (s *source) checkMoves(exported []*folder, began time.Time) error {
	had := map[string][]string{}
	for _, f := range exported {
		had[f.dir] = f.order
	}
	folders, _, err := s.list()
	for _, f := range folders {
		for unique, path := range f.messages {
			if _, listed := slices.BinarySearch(had[f.dir], unique); listed {
				continue
			}
			if info, err := s.root.Lstat(path); err != nil || info.ModTime().Before(began) {
				return ErrMoved
			}
		}
	}
	return err
}
