package mailimport

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
)

// clashes finds the folders of the destination that cannot take an unchanged copy of a Maildir folder, because
// a mail server keeps its own state there. Only the scan uses it.
type clashes struct {
	*run
	buffers *buffers
	found   map[string]bool // by the rel of the folder
	refusal error           // for the first of them

	folder   string           // the rel of the folder whose keywords follow
	from, to maildir.Keywords // in the source, and in the destination after the import
}

func (r *run) newClashes() *clashes {
	return &clashes{run: r, buffers: newBuffers(), found: map[string]bool{}}
}

// check examines an entry of the source.
func (c *clashes) check(e *entry) {
	if isCopied := e.kind == fileKind || e.kind == linkKind || e.kind == symlinkKind; !e.inMaildir || !isCopied {
		return
	}
	if folder := folderOfMessage(e.rel); folder != "" {
		c.checkKeywords(e, folder)
	} else if e.besideCur {
		c.checkState(e)
	}
}

// checkKeywords finds a message whose keyword letters would have another meaning in the destination.
func (c *clashes) checkKeywords(e *entry, folder string) {
	_, flags, _ := strings.Cut(filepath.Base(e.rel), maildir.FlagsMark)
	flags, _, _ = strings.Cut(flags, ",")
	for _, letter := range flags {
		if isKeyword := 'a' <= letter && letter <= 'z'; !isKeyword || c.j.has(e.rel) {
			continue
		}
		c.loadKeywords(filepath.Dir(filepath.Dir(e.src)), folder)
		if from, to := c.from[letter-'a'], c.to[letter-'a']; !strings.EqualFold(from, to) {
			c.add(folder, fmt.Sprintf("the keyword letter %c means %s in the source, but %s in this folder", letter, describeKeyword(from), describeKeyword(to)))
		}
	}
}

func describeKeyword(name string) string {
	if name == "" {
		return "nothing"
	}
	return fmt.Sprintf("%q", name)
}

func (c *clashes) loadKeywords(src, folder string) {
	if c.folder == folder {
		return
	}
	src, rel := filepath.Join(src, maildir.KeywordsFile), filepath.Join(folder, maildir.KeywordsFile)
	c.folder, c.from = folder, readKeywords(src)
	if c.to = c.from; !c.willCopy(src, rel) {
		c.to = readKeywords(c.dst(rel))
	}
}

// willCopy reports whether place will write a file of the source to the destination.
func (c *clashes) willCopy(src, rel string) bool {
	var from, to unix.Stat_t
	if unix.Lstat(src, &from) != nil {
		return false
	}
	rec, known := c.j.file(rel)
	isRecorded := func(st *unix.Stat_t) bool { return known && st.Size == rec.size && mtimeOf(st) == rec.mtime }
	if unix.Lstat(c.dst(rel), &to) != nil {
		deletedByUser := isRecorded(&from) && rec.durable
		return !deletedByUser
	}
	return isRecorded(&to)
}

// readKeywords finds no keywords in a file that it cannot read. The copy reports that error.
func readKeywords(path string) maildir.Keywords {
	const limit = 1 << 20
	f, err := openFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK)
	if err != nil {
		return maildir.Keywords{}
	}
	defer func() { _ = f.Close() }() // it was only read
	text, _ := io.ReadAll(io.LimitReader(f, limit))
	return maildir.ParseKeywords(string(text))
}

// checkState finds a UID list, an index or a keyword list that the import could never copy. A resumed import
// goes on, because the file may be a killed run's copy that the journal lacks.
func (c *clashes) checkState(e *entry) {
	var st unix.Stat_t
	name := filepath.Base(e.rel)
	if c.j.resumed || !maildir.HasRole(name, maildir.FolderBound) {
		return
	}
	if unix.Lstat(c.dst(e.rel), &st) != nil { // nothing is in the way
		return
	}
	it, err := e.item()
	if err != nil { // the copy reports it
		return
	}
	if equal, err := it.equals(c.dst(e.rel), &st, c.buffers, false); err == nil && !equal {
		c.add(filepath.Dir(e.rel), "the folder has another "+name+" than the source")
	}
}

func (c *clashes) add(folder, reason string) {
	if c.found[folder] {
		return
	}
	c.found[folder] = true
	c.note(Notice{Kind: Warning, Path: c.dst(folder), Reason: reason, Obstacle: true})
	c.refusal = cmp.Or(c.refusal, fmt.Errorf("%q: %s; to add a Maildir to a mailbox that is in use, write it to a zip with pillarbox export, "+
		"unzip that, and import the result; if the folder is only an outdated copy of the source, import into an empty directory", c.dst(folder), reason))
}
