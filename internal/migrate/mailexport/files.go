package mailexport

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/decompress"
	"pillarbox/internal/migrate/mailimport"
)

const (
	inbox           = "INBOX"
	maxKeywordsSize = 1 << 20
	// clockTick is the longest time in which two changes can give a directory the same mtime.
	clockTick = 10 * time.Millisecond
)

// files reads a Maildir++, or a Maildir with nested folders. No link leads out of it.
type files struct {
	root     *os.Root
	only     []string                    // the levels of the selected folder
	keywords map[string]maildir.Keywords // by directory
	links    map[string]string           // the folder of each link that was left out, by path
	nameless map[string]bool             // the directories of folders with a keyword letter that has no name
}

// openFiles selects a Maildir, or one of its folders with the subfolders.
func openFiles(top string, only []string) (*files, error) {
	root, err := os.OpenRoot(top)
	return &files{root: root, only: only, keywords: map[string]maildir.Keywords{}, links: map[string]string{}, nameless: map[string]bool{}}, err
}

// levelsOf returns the levels that a directory adds to a folder's name.
func levelsOf(dir string) []string {
	levels := []string{dir}
	if dir[0] == '.' {
		levels = strings.FieldsFunc(dir, func(r rune) bool { return r == '.' })
	}
	for i, level := range levels {
		name, ok := maildir.DecodeName(level)
		if !ok {
			name = strings.ToValidUTF8(level, "_")
		}
		levels[i] = name
	}
	return levels
}

func isBelow(levels, parent []string) bool {
	return len(levels) >= len(parent) && slices.Equal(levels[:len(parent)], parent)
}

func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) }

func (s *files) skipLink(path string, levels []string) {
	s.links[filepath.Join(s.root.Name(), path)] = strings.Join(levels, "/")
}

func (s *files) folders(ctx context.Context) ([]*folder, error) {
	folders, err := s.walk(".", nil)
	if err == nil && slices.ContainsFunc(folders, func(f *folder) bool { return !f.idle }) {
		err = wait.Sleep(ctx, clockTick)
	}
	return folders, cmp.Or(err, context.Cause(ctx))
}

// walk returns the selected folders at and below a directory.
func (s *files) walk(dir string, levels []string) (folders []*folder, _ error) {
	entries, err := fs.ReadDir(s.root.FS(), dir)
	if isGone(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	hasMail := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return maildir.IsMessagePart(e.Name()) })
	if hasMail && isBelow(levels, s.only) {
		f, err := s.folder(dir, levels)
		if err != nil {
			return nil, err
		}
		folders = append(folders, f)
	}
	for _, e := range entries {
		path, below := filepath.Join(dir, e.Name()), slices.Concat(levels, levelsOf(e.Name()))
		switch {
		case maildir.IsPart(e.Name()) || maildir.IsDeletedFolder(e.Name()) || len(below) == len(levels):
		case e.IsDir():
			more, err := s.walk(path, below)
			if err != nil {
				return nil, err
			}
			folders = append(folders, more...)
		case e.Type() == fs.ModeSymlink && e.Name()[0] == '.' && isBelow(below, s.only) && !maildir.HasRole(e.Name(), maildir.Sieve):
			s.skipLink(path, below)
		}
	}
	return folders, nil
}

func (s *files) folder(dir string, levels []string) (*folder, error) {
	f := &folder{id: dir, levels: levels, idle: true}
	if len(levels) == 0 {
		f.levels = []string{inbox}
	}
	for _, part := range maildir.MessageParts {
		info, err := s.root.Stat(filepath.Join(dir, part))
		if isGone(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		f.stamp += fmt.Sprintln(inodeOf(info), info.ModTime().UnixNano())
		f.idle = f.idle && time.Since(info.ModTime()) > settleTime
	}
	return f, nil
}

func inodeOf(info fs.FileInfo) string {
	return strconv.FormatUint(info.Sys().(*syscall.Stat_t).Ino, 10)
}

// messages reads new before cur, because messages move that way.
func (s *files) messages(_ context.Context, f *folder, earlier []entry) (entries []entry, _ error) {
	known := map[string]entry{}
	for _, e := range earlier {
		known[e.file] = e
	}
	for _, part := range maildir.MessageParts {
		more, err := s.listPart(f, part, known)
		if err != nil && !isGone(err) {
			return nil, err
		}
		entries = append(entries, more...)
	}
	slices.SortFunc(entries, func(a, b entry) int { // a unique name begins with the time of delivery
		return cmp.Or(strings.Compare(a.name, b.name), strings.Compare(a.key, b.key), strings.Compare(a.file, b.file))
	})
	return slices.CompactFunc(entries, func(a, b entry) bool { return a.slot == b.slot }), nil
}

// listPart examines only the files that are not known.
func (s *files) listPart(f *folder, part string, known map[string]entry) (entries []entry, err error) {
	dir, err := s.root.OpenRoot(filepath.Join(f.id, part))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	self, err := dir.Open(".")
	if err != nil {
		return nil, err
	}
	names, err := self.Readdirnames(-1)
	if err := errors.Join(err, self.Close()); err != nil {
		return nil, err
	}
	for _, name := range names {
		path := filepath.Join(f.id, part, name)
		if e, ok := known[path]; ok {
			entries = append(entries, e)
			continue
		} else if !maildir.IsMessage(part, name) {
			continue
		}
		switch info, err := dir.Lstat(name); {
		case isGone(err): // the folder has another stamp now
		case err != nil:
			return nil, err
		case info.Mode().Type() == fs.ModeSymlink:
			s.skipLink(path, f.levels)
		case info.Mode().IsRegular():
			id := identity{inodeOf(info), appearance{info.ModTime().Unix(), info.Size()}}
			entries = append(entries, entry{slot{folder: f.id, name: maildir.UniqueName(name), identity: id}, path})
		}
	}
	return entries, nil
}

func (s *files) read(ctx context.Context, entries []entry, to sink) (gone []entry, _ error) {
	for _, e := range entries {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		switch m, err := s.readMessage(e); {
		case isGone(err):
			gone = append(gone, e)
		case err != nil:
			to.fail(filepath.Join(s.root.Name(), e.file), err)
		default:
			if err := to.write(m); err != nil {
				return nil, err
			}
		}
	}
	return gone, nil
}

// readFile does not wait for a FIFO.
func readFile(root *os.Root, path string, limit int64) (_ []byte, err error) {
	file, err := root.OpenFile(path, syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	} else if info.Size() > limit {
		return nil, fmt.Errorf("%s has more than %d bytes", path, limit)
	}
	text := make([]byte, info.Size())
	_, err = io.ReadFull(file, text)
	return text, err
}

// needsDovecot reports whether a message is in the format of mail_crypt or LZ4.
func needsDovecot(file []byte) bool {
	return bytes.HasPrefix(file, []byte("CRYPTED\x03\x07")) || bytes.HasPrefix(file, []byte("Dovecot-LZ4"))
}

func (s *files) readMessage(e entry) (*message, error) {
	file, err := readFile(s.root, e.file, mailimport.MaxExportedSize)
	if err != nil {
		return nil, err
	} else if needsDovecot(file) {
		return nil, errors.New("only Dovecot can read it; " + dovecotAdvice)
	}
	m := &message{arrival: time.Unix(e.arrival, 0)}
	if m.text, err = decompress.Message(file); err != nil {
		return nil, fmt.Errorf("decompress it: %w", err)
	}
	for _, flag := range mailmerge.ParseName(filepath.Base(e.file)).Flags {
		if strings.ContainsRune("DFPRST", flag) {
			m.flags += string(flag)
		} else if flag >= 'a' && flag <= 'z' {
			name, err := s.keyword(e.folder, int(flag-'a'))
			if err != nil {
				return nil, err
			}
			m.keywords = append(m.keywords, strings.Fields(name)...)
		}
	}
	return m, nil
}

// keyword returns "" for a letter without a name. The user may define one at any time.
func (s *files) keyword(dir string, i int) (_ string, err error) {
	if s.keywords[dir][i] == "" {
		if s.keywords[dir], err = s.readKeywords(dir); err != nil {
			return "", err
		}
	}
	if s.keywords[dir][i] == "" {
		s.nameless[dir] = true
	}
	return s.keywords[dir][i], nil
}

func (s *files) readKeywords(dir string) (maildir.Keywords, error) {
	text, err := readFile(s.root, filepath.Join(dir, maildir.KeywordsFile), maxKeywordsSize)
	if errors.Is(err, fs.ErrNotExist) {
		_, err = s.root.Stat(dir) // the user may have renamed the folder
	}
	return maildir.ParseKeywords(string(text)), err
}

func (s *files) usesAllLetters(f *folder) bool {
	names, _ := s.readKeywords(f.id) // the messages that need the list report the error
	return names.IsFull()
}

func (s *files) hasIndex(f *folder) bool {
	_, err := s.root.Lstat(filepath.Join(f.id, maildir.IndexLogFile))
	return err == nil
}

// lacks reports whether Dovecot may show messages or tags that the listed files do not have, as for a second private namespace.
func (s *files) lacks(listed listing, shown map[string]int64) bool {
	missing := maps.Clone(shown)
	for _, name := range s.links {
		delete(missing, name)
	}
	for _, f := range listed {
		if s.usesAllLetters(f) {
			return true
		}
		missing[f.name()] -= int64(len(f.messages))
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(missing)), func(n int64) bool { return n > 0 })
}
