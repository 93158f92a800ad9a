package mailimport

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/migrate/uncached"

	"golang.org/x/sys/unix"
	"golang.org/x/text/transform"
)

var subscriptionFiles = []string{maildir.MboxSubscriptionsFile, ".mailboxlist"}

// listing is a directory outside any Maildir.
type listing struct {
	path    string
	entries []fs.DirEntry
	mboxes  []string
	empty   []string // files that may be empty mboxes
	emls    []string // paths of messages, sorted

	thunderbirds bool // see isThunderbirdFolder
}

func (l *listing) has(names ...string) bool {
	return slices.ContainsFunc(l.entries, func(d fs.DirEntry) bool { return slices.Contains(names, d.Name()) })
}

func (l *listing) hasInbox() bool {
	return slices.ContainsFunc(l.entries, func(d fs.DirEntry) bool {
		name := d.Name()
		return isInbox(mboxName(name)) && (slices.Contains(l.mboxes, name) || slices.Contains(l.empty, name) || d.IsDir() && name != mboxName(name))
	}) || l.isOutlooks() || l.hasThunderbirdInbox()
}

// isOutlooks reports whether the directory has an inbox as 'readpst -r' writes it.
func (l *listing) isOutlooks() bool {
	return slices.ContainsFunc(l.entries, func(d fs.DirEntry) bool {
		return d.IsDir() && (isInbox(d.Name()) || isOutlookInbox(d.Name())) && unix.Access(filepath.Join(l.path, d.Name(), "mbox"), unix.F_OK) == nil
	})
}

// isUsers reports whether the directory is the top of one user's folders.
func (l *listing) isUsers() bool { return l.hasInbox() || l.has(subscriptionFiles...) }

// looksLikeFolders reports whether a mail server or reader has left its traces.
func (l *listing) looksLikeFolders() bool {
	return l.isUsers() || l.thunderbirds || slices.Contains(l.mboxes, "mbox") || l.has(maildir.MboxIndexes) ||
		slices.ContainsFunc(l.entries, func(d fs.DirEntry) bool {
			_, parent := parentName(d.Name())
			return d.IsDir() && parent || strings.HasSuffix(d.Name(), ".msf")
		})
}

// list finds the mbox files of a directory that are not converted yet.
func (w *walker) list(path string, entries []fs.DirEntry) *listing {
	l := &listing{path: path, entries: entries}
	if l.isOtherLayout() {
		return l
	}
	l.thunderbirds = isThunderbirdFolder(path, entries)
	if l.thunderbirds {
		var err error
		if l.emls, err = thunderbirdMessages(path); err != nil {
			w.fail(fmt.Errorf("read a directory: %w", err))
		}
		return l
	}
	for _, d := range entries {
		name, file := d.Name(), filepath.Join(path, d.Name())
		if !d.Type().IsRegular() || w.converted[file] || isServerFile(file) || isClutter(name) || otherFile.MatchString(name) {
			continue
		}
		switch c, err := sniff(file); {
		case err != nil:
			w.fail(fmt.Errorf("look for an mbox: %w", err))
		case c.eml:
			l.emls = append(l.emls, file)
		case c.mbox:
			l.mboxes, w.takeouts[file] = append(l.mboxes, name), c.takeout
		case c.empty && name[0] != '.' && !strings.HasSuffix(name, maildir.LockSuffix) && !isMboxIndex(name) && !isEmlName(name):
			l.empty = append(l.empty, name)
		}
	}
	return l
}

// folder is an mbox, a directory of messages or an empty directory, and its name in IMAP.
type folder struct {
	src    string
	levels []string
	emls   []string
}

// mailTree is the mail of one user.
type mailTree struct {
	owner       uint32
	all         bool // no directory in it belongs to another user
	certain     bool // it has an inbox or subscriptions, so it is not a directory of users
	shared      bool // it is a directory of users, and its plain subdirectories are theirs
	doubtful    bool // a subdirectory in it may be another user's
	mboxIsInbox bool // a file named mbox at its top
	mboxIsDir   bool // a file named mbox holds the mail of its directory
	homes       int  // subdirectories that look like the top of a user's folders
	mboxes      int  // folders that are not empty
	folders     []folder
	converted   []string // paths that need no copy
	indexes     []string
	products    []string // see otherProducts
}

// convert visits the mbox files of a directory, and those below it that belong to the
// same user. It marks them as converted.
func (w *walker) convert(dir *entry, entries []fs.DirEntry) error {
	l := w.list(dir.src, entries)
	if w.opt.Mbox == Maildirs {
		return w.convertEach(dir, l, slices.Concat(l.mboxes, l.empty))
	}
	explicit := w.opt.Mbox == Account && dir.rel == "."
	fillsMailbox := dir.rel == "." && (w.intoMailbox || isMaildirName(w.opt.Dst))
	account := explicit || fillsMailbox && !l.has(homeNames...)
	w.mailOnly = w.mailOnly || account && w.intoMailbox
	known := account || l.looksLikeFolders()
	if !account && l.isHome() && (dir.rel != "." || l.has(homeNames...) || len(l.mboxes) == 0) {
		return w.convertHome(dir, l)
	}
	if !known && (len(l.mboxes)+len(l.emls) == 0 || dir.rel != "." && !l.holdsFolders()) {
		return nil
	}
	t := &mailTree{owner: dir.sourceUID(), all: account, certain: account || l.isUsers()}
	t.mboxIsInbox = !explicit && !l.isUsers()
	t.mboxIsDir = (account || l.isOutlooks()) && !l.has(maildir.MboxIndexes) && !l.has(subscriptionFiles...)
	if w.collect(t, l, nil); t.shared {
		t, l.emls = &mailTree{owner: t.owner, shared: true, mboxIsInbox: true}, nil
		w.collect(t, l, nil)
	}
	t.doubtful = t.doubtful || account && !explicit && t.homes > 1
	w.findInbox(t)
	w.nameExported(t.folders)
	if w.keepsDots {
		for i, f := range t.folders {
			t.folders[i].levels = hideDots(f.levels)
		}
	}
	nested := slices.ContainsFunc(t.folders, func(f folder) bool { return len(f.levels) > 1 })
	switch {
	case len(t.folders) == 0:
		return nil
	case t.shared && len(t.folders) == 1, !known && len(l.mboxes) == 1 && !nested && len(l.emls) == 0 && !strings.EqualFold(filepath.Base(dir.src), "mail"):
		return w.convertEach(dir, l, l.mboxes)
	}
	return w.convertTree(dir, l, t)
}

// findInbox removes the directories that an export has around the user's folders, and recognizes Outlook's inbox.
func (w *walker) findInbox(t *mailTree) {
	isTop := func(f folder, depth int) bool {
		return len(f.levels) == depth+1 && (isInbox(f.levels[depth]) || w.takeouts[f.src] || t.mboxIsDir && isOutlookInbox(f.levels[depth]))
	}
	full := slices.DeleteFunc(slices.Clone(t.folders), func(f folder) bool { return f.emls == nil && isDir(f.src) })
	for depth := 0; t.mboxIsDir || t.all; depth++ {
		i := slices.IndexFunc(full, func(f folder) bool { return len(f.levels) > depth })
		if i < 0 {
			return
		}
		around := full[i].levels[:depth]
		isWithin := func(f folder) bool { return len(f.levels) >= depth && slices.Equal(f.levels[:depth], around) }
		if slices.ContainsFunc(full, func(f folder) bool { return !isWithin(f) }) {
			return
		}
		if !slices.ContainsFunc(t.folders, func(f folder) bool { return isWithin(f) && isTop(f, depth) }) {
			continue
		}
		for i, f := range t.folders {
			if isWithin(f) && len(f.levels) > depth {
				t.folders[i].levels = f.levels[depth:]
			}
		}
		hasInbox := slices.ContainsFunc(t.folders, func(f folder) bool { return isInbox(f.levels[0]) })
		for i, f := range t.folders {
			if t.mboxIsDir && !hasInbox && isOutlookInbox(f.levels[0]) {
				t.folders[i].levels = slices.Concat([]string{"INBOX"}, f.levels[1:])
			}
		}
		return
	}
}

// convertEach makes a Maildir of each mbox.
func (w *walker) convertEach(dir *entry, l *listing, names []string) error {
	for _, name := range names {
		w.converted[filepath.Join(dir.src, name)] = true
	}
	taken := w.remaining(l)
	for _, name := range names {
		f := folder{src: filepath.Join(dir.src, name)}
		if err := w.visitMbox(dir, f, uncompressedName(name), taken, w.labelRulesFor(f), false); err != nil {
			return err
		}
	}
	return nil
}

// remaining returns the names in a directory that are copied as they are.
func (w *walker) remaining(l *listing) map[string]string {
	taken := map[string]string{}
	for _, d := range l.entries {
		if !w.converted[filepath.Join(l.path, d.Name())] {
			taken[d.Name()] = d.Name()
		}
	}
	return taken
}

// collect adds the folders of a directory, and reports whether it holds nothing else.
func (w *walker) collect(t *mailTree, l *listing, parent []string) (whole bool) {
	whole, t.mboxes = true, t.mboxes+len(l.mboxes)
	if len(l.emls) > 0 {
		f := folder{l.path, parent, l.emls}
		if len(parent) == 0 {
			f.levels = []string{"INBOX"}
		}
		t.folders, t.mboxes = append(t.folders, f), t.mboxes+1
	}
	products := w.otherProducts(l)
	for _, d := range l.entries {
		name, path := d.Name(), filepath.Join(l.path, d.Name())
		switch _, isEml := slices.BinarySearch(l.emls, path); {
		case w.converted[path]: // a tree further up has it
			continue
		case isEml, l.thunderbirds && maildir.IsPart(name):
		case slices.Contains(products, name):
			t.products = append(t.products, path)
		case slices.Contains(l.mboxes, name) || slices.Contains(l.empty, name):
			t.folders = append(t.folders, folder{src: path, levels: t.levelsOf(l, name, parent)})
		case isMboxIndex(name) || isClutter(name):
			t.indexes = append(t.indexes, path)
		case !d.IsDir() || !w.collectDir(t, path, parent):
			whole = false
			continue
		}
		t.converted = append(t.converted, path)
	}
	return whole
}

func (t *mailTree) levelsOf(l *listing, file string, parent []string) []string {
	name := mboxName(file)
	switch {
	case name == "mbox" && len(parent) > 0 && strings.HasSuffix(l.path, ".mbox"): // an export of Apple Mail
		return parent
	case file == "mbox" && len(parent) > 0 && t.mboxIsDir && len(l.mboxes) <= 1 && filepath.Ext(l.path) != ".sbd" && !l.has(maildir.MboxIndexes, "mbox.msf"): // of readpst
		return parent
	case name == "mbox" && len(parent) == 0 && t.mboxIsInbox && !l.has(maildir.MboxIndexes): // to a server it is an ordinary folder
		name = "INBOX"
	}
	return append(slices.Clip(parent), name)
}

func (w *walker) collectDir(t *mailTree, path string, parent []string) (whole bool) {
	var st unix.Stat_t
	entries, err := uncached.ReadDir(path)
	if err != nil || unix.Lstat(path, &st) != nil {
		return false // the walk reports the error
	}
	name, subfolders := parentName(filepath.Base(path))
	if !subfolders && t.shared {
		return false
	}
	if isMaildir(path, entries) || isDbox(path) || !subfolders && !t.all && st.Uid != t.owner {
		t.shared = !t.certain
		return false
	}
	l, levels := w.list(path, entries), append(slices.Clip(parent), name)
	home := !subfolders && (l.isUsers() || len(parent) > 0 && strings.EqualFold(name, "mail"))
	if (home || !subfolders && l.isHome()) && !t.certain {
		t.shared = true
		return false
	}
	if !t.certain && !subfolders && !l.looksLikeFolders() && !l.holdsFolders() {
		return false
	}
	before := *t
	isEmpty := len(entries) == 0 || l.thunderbirds && len(l.emls) == 0
	if isEmpty && !subfolders {
		t.folders = append(t.folders, folder{src: path, levels: levels})
	}
	whole = w.collect(t, l, levels)
	if name[0] == '.' && t.mboxes == before.mboxes { // a program's settings
		*t = before
		return false
	}
	if home {
		t.homes++
	}
	t.doubtful = t.doubtful || !t.all && !subfolders && t.mboxes > before.mboxes && (home || !t.certain)
	return whole
}

// convertTree makes one Maildir++ of a user's folders.
func (w *walker) convertTree(dir *entry, l *listing, t *mailTree) error {
	for _, path := range t.converted {
		w.converted[path] = true
	}
	taken := w.remaining(l)
	for _, name := range maildir.Parts {
		if taken[name] != "" {
			w.fail(fmt.Errorf("the mbox files in %s would become a Maildir, but there is a %q already", dir.src, name))
			return nil
		}
	}
	for _, path := range t.indexes {
		w.note(Notice{Kind: Skipped, Path: path, Reason: "an index or other metadata, not mail"})
	}
	for _, path := range t.products {
		w.note(Notice{Kind: Skipped, Path: path, Reason: "not mail, but another product of Google Takeout"})
	}
	rules, special := w.labelRulesFor(t.folders...), w.useSpecialFolders(dir, t)
	root := &entry{kind: inboxKind, src: dir.src, rel: dir.rel, st: dir.st}
	if taken[maildir.SubscriptionsFile] == "" {
		root.subscriptions = w.subscriptions(dir, t, special)
	}
	if err := w.visit(root); err != nil {
		return err
	}
	owners := map[uint32]bool{}
	for _, f := range t.folders {
		var st unix.Stat_t
		if uncached.Lstat(f.src, &st) == nil && f.emls == nil {
			owners[st.Uid] = true
		}
		to := folderDir(f.levels)
		switch {
		case w.takeouts[f.src]: // its name does not matter
		case !utf8.ValidString(strings.Join(f.levels, "")):
			w.fail(fmt.Errorf("the name of the folder %q is not UTF-8; rename it, for example with convmv", f.src))
			continue
		case slices.ContainsFunc(f.levels, func(level string) bool { return strings.Contains(level, ".") }) || f.levels[0][0] == '~':
			w.note(Notice{Kind: Warning, Path: f.src, Reason: fmt.Sprintf("the folder is named %s, because the mailbox allows no dot or leading tilde there", displayName(to))})
		}
		if err := w.visitMbox(dir, f, to, taken, rules, true); err != nil {
			return err
		}
	}
	if t.doubtful {
		w.note(Notice{Kind: Warning, Path: dir.src, Obstacle: w.opt.Mbox != Account, Reason: "its subdirectories become folders of one Maildir; if they belong to different users, import each of them with --mbox account"})
	}
	if len(owners) > 1 {
		w.note(Notice{Kind: Warning, Path: dir.src, Obstacle: w.opt.Mbox != Account, Reason: "mbox files of several owners become the folders of one Maildir; for a spool, use --mbox maildirs"})
	}
	return nil
}

// useSpecialFolders gives folders such as Sent Items the names that the user's mail server has for them.
func (w *walker) useSpecialFolders(dir *entry, t *mailTree) renames {
	if !w.intoMailbox || dir.rel != "." {
		return nil
	}
	special := w.special.renamesFor(slices.DeleteFunc(slices.Clone(t.folders), func(f folder) bool { return w.takeouts[f.src] }))
	for i, f := range t.folders {
		t.folders[i].levels = special.apply(f.levels)
		if renamed := special[folderDir(f.levels)]; renamed != nil && !w.takeouts[f.src] {
			w.note(Notice{Kind: Special, Path: f.src, Reason: fmt.Sprintf("it becomes %s, the mail server's folder for such mail", displayName(folderDir(renamed)))})
		}
	}
	return special
}

// subscriptions converts the user's list. Without one, it subscribes to every folder,
// because most IMAP clients show no others.
func (w *walker) subscriptions(dir *entry, t *mailTree, special renames) (paths []string) {
	for _, name := range subscriptionFiles {
		path := filepath.Join(dir.src, name)
		if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() {
			continue
		}
		text, err := os.ReadFile(path)
		if err == nil {
			text, _, err = transform.Bytes(textDecoder(), text)
		}
		if err != nil {
			w.fail(fmt.Errorf("read the subscriptions: %w", err))
		}
		paths = convertSubscriptions(string(text))
		for i, path := range paths {
			paths[i] = folderPath(special.apply(strings.Split(path, ".")))
		}
		return paths
	}
	for _, f := range t.folders {
		if path := folderPath(f.levels); !w.takeouts[f.src] && utf8.ValidString(strings.Join(f.levels, "")) && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// visitMbox visits a folder that becomes the directory to. In a tree, a Takeout has its folders beside the others.
func (w *walker) visitMbox(dir *entry, f folder, to string, taken map[string]string, rules *labelRules, inTree bool) error {
	e := &entry{kind: mboxKind, src: f.src, rel: filepath.Join(dir.rel, to), folder: displayName(to), emls: f.emls}
	if w.takeouts[f.src] {
		e.takeout = rules
	}
	if other, ok := taken[to]; ok && (f.emls == nil || !filepath.IsAbs(other)) { // messages can join an mbox
		w.fail(fmt.Errorf("mbox %s and %s would both become the folder %q; rename one of them", f.src, other, e.folder))
		return nil
	} else if f.emls == nil {
		taken[to] = f.src
	}
	if e.key = e.rel; e.takeout != nil && inTree {
		e.rel, e.folder = dir.rel, "INBOX"
	}
	if err := uncached.Lstat(e.src, &e.st); err != nil {
		w.fail(fmt.Errorf("lstat %s: %w", e.src, err))
		return nil
	}
	if e.st.Mode&unix.S_IFMT == unix.S_IFDIR {
		e.st.Size = 0 // it reads as an empty mbox
	}
	return w.visit(e)
}
