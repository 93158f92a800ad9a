package mailexport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/mailimport"
)

const dovecotAdvice = "export it on a host where Dovecot serves the user, if necessary with --dovecot-conf"

// errNoMail completes a path.
var errNoMail = errors.New("is neither a user's home nor a Maildir folder")

// Selection names the mail of one user by absolute paths without links.
type Selection struct {
	Account string // the user's top directory; "" if it must be inferred, outside a store
	Path    string // that directory, or the Maildir or folder in it
	Name    string // of the account's directory in the zip; "" for the top
}

// Account is the mail of a Selection, now or in a backup.
type Account struct {
	Selection
	dir  string        // Selection.Account, or a restored copy of it
	user *doveadm.User // nil unless Dovecot can read the selected mail in dir
	way  dovecot.Way

	isDovecots bool // its settings describe the mail, so the indexes may be elsewhere

	top         string   // of the selected Maildir or dbox in dir; "" if there is no mail
	only        []string // the levels of the selected folder
	hasInbox    bool     // the selection is all of the user's mail
	sieve       []string // the places of the scripts, in the live account
	sieveDriver string   // see dovecot.Mailbox
	skipped     []Problem
	failure     error // of an account in a domain, whose contents are unknown
}

// Source is the way to a Selection's mail.
type Source struct {
	Selection
	reader *doveadm.Reader
}

// Find asks Dovecot how the selected mail is stored, and refuses mail that cannot be read correctly. The account need not exist.
func Find(ctx context.Context, server *doveadm.Server, s Selection) (*Source, error) {
	s.Account = cmp.Or(s.Account, homeOf(s.Path))
	reader, err := server.Reader(ctx, s.Account)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Account, err)
	}
	return &Source{s, reader}, nil
}

// Live opens the mail as it is now. The user may keep working.
func (s *Source) Live(ctx context.Context) (*Account, error) {
	if _, err := os.Stat(s.Path); err != nil {
		return nil, err
	}
	return s.open(ctx, s.reader, s.Account)
}

// Restored has restore copy the account into a new directory, and calls fn with that mail. It then removes the copy, also after a kill.
// The copy lies below scratch, or in $TMPDIR if Dovecot must reach it.
func (s *Source) Restored(ctx context.Context, log *slog.Logger, scratch string, restore func(dir string) error, fn func(*Account) error) error {
	if err := s.reader.CheckCopy(); err != nil {
		return fmt.Errorf("%s: %w; to get the files that it has, use 'pillarbox restore --account' with --to", s.Account, err)
	}
	reader, forAllTags := s.reader, s.reader.ForAllTags(ctx)
	errMoreTags := errors.New("only Dovecot has all tags")
	within := func(parent string) error {
		dir := filepath.Join(parent, filepath.Base(s.Account))
		if err := restore(dir); err != nil {
			return err
		}
		if _, err := os.Lstat(moved(s.Path, s.Account, dir)); err != nil {
			return fmt.Errorf("the backup does not have %q; choose another time with --at", s.Path)
		}
		a, err := s.open(ctx, reader, dir)
		if err != nil {
			return err
		}
		if reader.Way == dovecot.Files && forAllTags != nil && a.needsIndexes() {
			return cmp.Or(os.RemoveAll(dir), errMoreTags)
		}
		return errors.Join(fn(a), os.RemoveAll(dir))
	}
	if reader.Way == dovecot.Files {
		if err := within(scratch); err != errMoreTags {
			return err
		}
		reader = forAllTags
	}
	return withDirForDovecot(log, within)
}

func (s *Source) open(ctx context.Context, reader *doveadm.Reader, dir string) (*Account, error) {
	reading, err := reader.In(ctx, dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Account, err)
	}
	a := &Account{Selection: s.Selection, dir: dir, user: reading.User, way: reading.Way, isDovecots: reading.Mailbox != nil}
	for _, link := range reading.Removed {
		a.skip(link, "it is a symbolic link")
	}
	return a, a.locate(ctx, reading.Mailbox)
}

// Below returns the accounts in a domain, and the links among them.
func Below(store mailimport.Store, domain string) (accounts []Selection, links []Problem, _ error) {
	err := filepath.WalkDir(domain, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.Type() == fs.ModeSymlink:
			links = append(links, Problem{path, "it is a symbolic link"})
		case !e.IsDir():
			links = append(links, Problem{path, "it is in no account"})
		case store.Levels(path) <= 0:
			accounts = append(accounts, InDomain(domain, path))
			return filepath.SkipDir
		}
		return nil
	})
	return accounts, links, err
}

// InDomain selects all mail of an account below a domain.
func InDomain(domain, account string) Selection {
	return Selection{Account: account, Path: account, Name: strings.TrimPrefix(account, domain+"/")}
}

// inDir translates a path in the live account, and asLive reverses that.
func (a *Account) inDir(path string) string  { return moved(path, a.Account, a.dir) }
func (a *Account) asLive(path string) string { return moved(path, a.dir, a.Account) }

func moved(path, from, to string) string {
	if !mountpoint.Within(path, from) {
		return path
	}
	return filepath.Join(to, strings.TrimPrefix(path, from))
}

func (a *Account) isCopy() bool { return a.dir != a.Account }

func (a *Account) skip(path, reason string) {
	a.skipped = append(a.skipped, Problem{a.asLive(path), reason})
}

// mayLackTags reports whether Dovecot's index can have tags for which the names of a folder's files have no letter.
func (a *Account) mayLackTags(box *files, f *folder) bool {
	return box.usesAllLetters(f) && (a.isDovecots || box.hasIndex(f))
}

// needsIndexes reports whether mayLackTags holds for any folder. The export itself reports errors.
func (a *Account) needsIndexes() bool {
	box, err := openFiles(a.top, a.only)
	if err != nil {
		return false
	}
	defer func() { _ = box.root.Close() }() // it was only read
	folders, _ := box.walk(".", nil)
	return slices.ContainsFunc(folders, func(f *folder) bool { return a.mayLackTags(box, f) })
}

// locate finds the selected folders. M describes the mail in dir, and is nil without a Dovecot.
func (a *Account) locate(ctx context.Context, m *dovecot.Mailbox) error {
	path := a.inDir(a.Path)
	a.sieve = dovecot.DefaultSieve(a.Account)
	if m != nil {
		a.sieve, a.sieveDriver = m.Sieve, m.SieveDriver
		if found, err := a.locateIn(ctx, m, path); found || err != nil {
			return err
		}
	}
	a.user, a.way = nil, dovecot.Files
	err := a.locateMaildir(path)
	if a.Name == "" || !errors.Is(err, errNoMail) {
		return err
	}
	if entries, unread := os.ReadDir(path); len(entries) > 0 || unread != nil {
		a.failure = errors.New("it has no Maildir under a usual name; if it has mail, " + dovecotAdvice)
	}
	return nil
}

// locateIn reports whether the path is among the user's own folders.
func (a *Account) locateIn(ctx context.Context, m *dovecot.Mailbox, path string) (bool, error) {
	a.top = m.Root
	isDboxTree := m.IsDbox() && path == filepath.Join(m.Root, maildir.DboxFolders)
	switch {
	case mountpoint.Within(m.Root, path), path == a.dir, isDboxTree:
		a.hasInbox = true
		a.skipOthers(path, m)
		if _, err := os.Lstat(m.Root); errors.Is(err, fs.ErrNotExist) && a.way == dovecot.Files {
			a.top = ""
		}
		return true, nil
	case a.way == dovecot.ThroughDoveadm:
		name, err := a.user.FolderAt(ctx, path)
		if name != "" {
			a.only = a.user.Levels(name)
		} else if err == nil && mountpoint.Within(path, m.Root) {
			err = fmt.Errorf("%s is not one of the folders that Dovecot shows", a.Path)
		}
		return name != "", err
	case mountpoint.Within(path, m.Root) && isMaildir(path):
		for dir := range strings.SplitSeq(strings.TrimPrefix(path, m.Root+"/"), "/") {
			a.only = append(a.only, levelsOf(dir)...)
		}
		return true, nil
	}
	return false, nil
}

// locateMaildir finds a Maildir that no Dovecot has described.
func (a *Account) locateMaildir(path string) error {
	a.top = ""
	usual := []string{path, path + "/Maildir", path + "/maildir", path + "/.maildir", path + "/mail"}
	switch i := slices.IndexFunc(usual, isMaildir); {
	case i >= 0:
		a.top = usual[i]
		a.skipOthers(path, &dovecot.Mailbox{Root: a.top})
	case mailimport.IsHome(path):
		return fmt.Errorf("%s has dbox mail, Dovecot's index layout, or a link in place of its Maildir; %s", a.Path, dovecotAdvice)
	case hasFolders(path):
		a.top = path
		return nil
	default:
		return fmt.Errorf("%s %w", a.Path, errNoMail)
	}
	for a.top != a.dir && isMaildir(filepath.Dir(a.top)) {
		a.top, a.only = filepath.Dir(a.top), append(levelsOf(filepath.Base(a.top)), a.only...)
	}
	a.hasInbox = len(a.only) == 0 && (path == a.dir || mailimport.IsMailRootName(a.top))
	return nil
}

// skipOthers names the further mail in a home, such as public folders.
func (a *Account) skipOthers(home string, m *dovecot.Mailbox) {
	if home == m.Root {
		return
	}
	entries, _ := os.ReadDir(home) // the mail reports errors
	for _, e := range entries {
		dir := filepath.Join(home, e.Name())
		isExported := slices.Contains([]string{m.Root, m.Inbox, m.Index, m.Alt}, dir) ||
			slices.ContainsFunc(m.Shared, func(ns dovecot.Namespace) bool { return ns.Type == "private" && ns.Path == dir })
		if !e.IsDir() || isExported {
			continue
		}
		if mailimport.IsHome(dir) || hasFolders(dir) {
			a.skip(dir, "it is another Maildir; export it by itself")
		}
	}
}

// homeOf infers the home of a Maildir or folder.
func homeOf(path string) string {
	for path != "/" && isMaildir(filepath.Dir(path)) && isMaildir(path) {
		path = filepath.Dir(path)
	}
	if mailimport.IsMailRootName(path) && mailimport.IsHome(path) {
		return filepath.Dir(path)
	}
	return path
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
