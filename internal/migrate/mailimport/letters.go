package mailimport

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/decompress"
	"pillarbox/internal/mailserver/dovecot"
)

// letter is a message of the source, for one folder.
type letter struct {
	folder    string // Dovecot's name
	key       string // the same for each run, and different for each letter
	sum       textSum
	date      time.Time
	looseDate bool     // see segment.hasLooseDate
	flags     string   // as in a Maildir
	keywords  []string // names
	text      []byte
	bytes     int64 // its share of Report.Bytes
}

// letterReader reads the source once, as messages for Dovecot's folders.
type letterReader struct {
	*run
	visit func(*letter) error
	// For a folder of the source, which may be empty.
	visitFolder func(name string)

	copies     map[string]int // by the start of letter.key
	keywordDir string         // of the source
	keywords   maildir.Keywords
	unnamed    map[string]bool // the source's folders with a keyword letter that has no name
}

func newLetterReader(r *run, visit func(*letter) error) *letterReader {
	return &letterReader{run: r, visit: visit, visitFolder: func(string) {}, copies: map[string]int{}, unnamed: map[string]bool{}}
}

// read ends at the first error.
func (r *letterReader) read(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	err := r.newWalker(ctx, stop, func(e *entry) error {
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case e.kind == mboxKind:
			return r.readConverted(ctx, e)
		case e.kind == partsKind:
			return r.noteFolder(e)
		case e.isMessageFile():
			return r.readFile(e)
		}
		return nil
	}).run()
	return cmp.Or(err, context.Cause(ctx))
}

// isMessageFile reports whether an entry is a message in a Maildir.
func (e *entry) isMessageFile() bool {
	isFile := e.kind == fileKind || e.kind == linkKind
	return e.inMaildir && isFile && folderOfMessage(e.rel) != ""
}

func (r *letterReader) noteFolder(e *entry) error {
	name, err := r.box.folderName(r.opt.Dst, r.dst(e.rel))
	if err != nil {
		return fmt.Errorf("%q: %w", e.src, err)
	}
	r.visitFolder(name)
	return nil
}

func (r *letterReader) readConverted(ctx context.Context, e *entry) error {
	if e.takeout == nil {
		if err := r.noteFolder(e); err != nil {
			return err
		}
	}
	return e.eachMessage(func(err error) error { return err }, func(m *mboxFile, seg *segment) error {
		if seg.Internal {
			return nil
		}
		text, err := seg.text(m)
		if err != nil {
			return err
		}
		l := letter{sum: sumText(text), date: m.dateOf(seg), looseDate: seg.hasLooseDate(), flags: seg.Flags, keywords: seg.Keywords, text: text, bytes: seg.Next - seg.From}
		for _, rel := range e.foldersOf(seg) {
			if err := r.emit(l, rel, e.takeout != nil); err != nil {
				return err
			}
		}
		return context.Cause(ctx)
	})
}

func (r *letterReader) readFile(e *entry) error {
	text, err := readMessageFile(e.src)
	if err == nil {
		text, err = decompress.Message(text)
	}
	if err != nil {
		return at("read", e.src, err)
	}
	if wrapping := wrappingOf(text); wrapping != "" {
		return fmt.Errorf("%s: its Dovecot has %s; write the mailbox to a zip with pillarbox export on that server, unzip that, and import the result", e.src, wrapping)
	}
	l := letter{sum: sumText(text), date: time.Unix(e.st.Mtim.Unix()), text: text, bytes: e.bytes()}
	l.flags, l.keywords = r.flagsOf(e)
	return r.emit(l, folderOfMessage(e.rel), false)
}

// flagsOf reads the name of a message in a Maildir.
func (r *letterReader) flagsOf(e *entry) (flags string, keywords []string) {
	if dir := folderOfMessage(e.src); dir != r.keywordDir {
		r.keywordDir, r.keywords = dir, readKeywords(filepath.Join(dir, maildir.KeywordsFile))
	}
	_, letters, _ := strings.Cut(filepath.Base(e.rel), maildir.FlagsMark)
	letters, _, _ = strings.Cut(letters, ",")
	for _, c := range letters {
		switch {
		case 'A' <= c && c <= 'Z':
			flags += string(c)
		case c < 'a' || c > 'z':
		case r.keywords[c-'a'] == "":
			r.unnamed[r.keywordDir] = true
		default:
			keywords = append(keywords, r.keywords[c-'a'])
		}
	}
	return flags, keywords
}

// emit visits a letter for a folder. A Takeout that has a file for each label repeats its messages.
func (r *letterReader) emit(l letter, rel string, mayRepeat bool) (err error) {
	if l.folder, err = r.box.folderName(r.opt.Dst, r.dst(rel)); err != nil {
		return err
	}
	key := fmt.Sprintf("%s/%x", l.folder, l.sum[:16])
	if mayRepeat && r.copies[key] > 0 {
		return nil
	}
	r.copies[key]++
	l.key = fmt.Sprint(key, ".", r.copies[key])
	return r.visit(&l)
}

// folderName returns Dovecot's name for the folder that a Maildir at the top of the mailbox would have in a directory.
func (b *mailbox) folderName(dst, dir string) (string, error) {
	top := b.top
	levels := []string(mailmerge.NameOf(top, dir))
	isNested := top == dst && b.fromMaildir && !strings.Contains(dir[len(top):], "/.")
	switch {
	case dir == top:
		return "INBOX", nil
	case len(levels) == 0:
		return "", fmt.Errorf("%q is not a valid name for a folder", filepath.Base(dir))
	case b.shows(dir):
	case layoutOf(levels[0]) == dovecot.Indexed:
		return "", fmt.Errorf("only the source's Dovecot knows the name of the folder %s; write the mailbox to a zip with pillarbox export on that server, unzip that, and import the result", levels[0])
	case !isNested:
		return "", fmt.Errorf("the mail server would not show this folder; import the Maildir itself, or one user's mbox files with --mbox account, into %s", top)
	}
	for i, level := range levels {
		if decoded, ok := maildir.DecodeName(level); ok {
			levels[i] = showDots(decoded)
		}
	}
	return b.user.FolderName(levels)
}

// imapSize returns the size of a message with CRLF as its line ends.
func imapSize(text []byte) int64 {
	return int64(len(text) + bytes.Count(text, []byte("\n")) - bytes.Count(text, []byte("\r\n")))
}
