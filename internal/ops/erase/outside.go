package erase

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/migration"
	"pillarbox/objstore"
)

const (
	oldCopy     = "the old copy from the migration"
	mayBeShared = "it may not be this account's alone; check that, and delete it yourself"
)

// Outside is a place with data of the accounts that is not in them.
type Outside struct {
	Name string `json:"name"` // such as "Dovecot's inbox"
	Path string `json:"path,omitempty"`
	// Stays says why the command does not delete it, or is "".
	Stays string `json:"stays,omitempty"`
	// Doubt says why something may remain after the deletion, or is "".
	Doubt string `json:"doubt,omitempty"`

	isMail   bool     // it certainly has texts of the accounts
	files    []string // of the accounts, in a directory that all users share
	isShared bool     // only files are deleted
	nameless bool     // a later report cannot find it from the erased path
	failure  error    // of the deletion
}

// Title names the place.
func (o *Outside) Title() string {
	if o.Path == "" {
		return o.Name
	}
	return o.Name + " in " + o.Path
}

// finder collects the places outside some accounts.
type finder struct {
	*survey
	isCopy     bool
	isErased   map[*life]bool
	keptCopies []*copied
	staying    map[string][]*life // the accounts that are not erased, by the login names that their paths suggest

	places []*Outside
	inner  map[*copied]*Outside // some of the places
	stored []*life              // the accounts that Dovecot fills for the erased ones, as with their indexes
}

// findOutside leaves out the data of each address that an account which stays has, or has had.
func (s *survey) findOutside(ctx context.Context, erased []*life, inner []*copied, addresses ...string) *finder {
	f := &finder{
		survey: s, isCopy: slices.ContainsFunc(s.locations, (*location).isForeign), isErased: map[*life]bool{},
		keptCopies: s.keptCopies(erased, inner), staying: map[string][]*life{}, inner: map[*copied]*Outside{},
	}
	taken, users := map[string]bool{}, map[string][]*life{}
	for _, l := range erased {
		f.isErased[l] = true
		f.addOldCopies(l)
		goesWithParent := l.parent != nil && l.parent.wanted
		if !l.isAccount() && (l.newest.Files == 0 || goesWithParent) { // a home can lie above the accounts
			continue
		}
		own := s.addresses(l)
		if l.where == inStore {
			own = append(own, l.path)
		}
		for _, p := range own {
			addresses, users[p] = append(addresses, p), append(users[p], l)
		}
	}
	for _, c := range inner {
		f.inner[c] = f.add(s.copyPlace(c))
	}
	for _, l := range s.lives {
		if !f.isErased[l] && l.hasMail() {
			if l.isAccount() && l.where != inBackups {
				name := dovecot.UserNames(s.Root() + l.path)[0]
				f.staying[name] = append(f.staying[name], l)
			}
			taken[l.path] = taken[l.path] || l.wanted || l.where == inStore
			for _, p := range s.addresses(l) {
				taken[p] = true
			}
		}
	}
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	for i, p := range addresses {
		s.Progress("asking Dovecot", int64(i), int64(len(addresses)))
		if !taken[p] && ctx.Err() == nil {
			f.addDovecot(ctx, p, users[p])
		}
	}
	f.spareSharedAttachments(ctx)
	return f
}

// add returns the earlier place with the same title, if there is one.
func (f *finder) add(o *Outside) *Outside {
	if f.isCopy && o.Path != "" && !mountpoint.Within(o.Path, f.Root()) {
		o.Stays = "this store is a copy of another, which may be using it; do not delete it unless that store is gone"
	}
	if i := slices.IndexFunc(f.places, func(p *Outside) bool { return p.Title() == o.Title() }); i >= 0 {
		return f.places[i]
	}
	f.places = append(f.places, o)
	return o
}

func (f *finder) addOldCopies(l *life) {
	if len(l.newest.Origin) == 0 {
		return
	}
	paths := append(objstore.EarlierPaths(l.newest.Earlier), l.path)
	for i := range paths {
		paths[i] = f.Root() + paths[i]
	}
	copies, err := migration.OldCopies(string(l.newest.Origin), paths)
	if err != nil {
		f.add(&Outside{Name: oldCopy, Stays: terminal.OneLine(err) + "; if that storage still exists, delete the account's .pillarbox-old directory there", nameless: true})
	}
	stays := ""
	if target, err := os.Readlink(string(l.newest.Origin)); err == nil && f.isOtherStore(target) {
		stays = fmt.Sprintf("the old storage links to %s, so this store may be a copy; if it is not, delete the directory yourself", target)
	}
	for _, dir := range copies {
		f.add(&Outside{Name: oldCopy, Path: dir, Stays: stays, isMail: true, nameless: true})
	}
}

// isOtherStore reports whether a path exists, and is not on this mount.
func (f *finder) isOtherStore(path string) bool {
	real, err := filepath.EvalSymlinks(path)
	return err == nil && filepath.IsAbs(path) && !mountpoint.Within(real, f.Root())
}

func (f *finder) addDovecot(ctx context.Context, address string, lives []*life) {
	account := f.Root() + address
	dir := f.Path
	if !f.isAtTarget(address) {
		dir = account
	}
	parts, err := f.Dovecot.Leftovers(ctx, account, dir)
	f.addParts(ctx, account, parts, lives)
	usesDovecot := false
	for _, l := range lives {
		if l.where == inStore && l.path == address && f.inspect(l) {
			usesDovecot = true
		}
	}
	if isUndescribed := errors.Is(err, doveadm.ErrUndescribed); err != nil && (usesDovecot || !isUndescribed) {
		f.add(&Outside{Name: "Dovecot's other directories", Stays: terminal.OneLine(err), nameless: isUndescribed || account != f.Path})
	}
}

func (f *finder) addParts(ctx context.Context, account string, parts []doveadm.Leftover, lives []*life) {
	for _, part := range parts {
		o := &Outside{Name: "Dovecot's " + part.Name, Path: part.Path, nameless: account != f.Path}
		isPattern, rival := strings.Contains(part.Path, "%"), f.otherUserOf(part, account)
		part.Own = part.Own && rival == ""
		_, err := os.Lstat(part.Path)
		isAbsent := errors.Is(err, fs.ErrNotExist) && !isPattern
		if isAbsent || part.Own && f.addStored(part.Path) {
			continue
		}
		switch {
		case isPattern:
			o.Stays = "Dovecot cannot tell the path for a user that it no longer has; look for it yourself"
		case rival != "":
			o.Stays = rival + " stays, and may be using it"
		case part.Own:
			o.isMail = part.IsMail
		case part.IsAttachments && part.Certain:
			o.isShared = true
		case part.Shared:
			o.Stays = "other users may share it"
		default:
			o.isMail, o.Stays = part.IsMail, mayBeShared
		}
		if mountpoint.Within(o.Path, f.Root()) {
			o.Doubt = "it lies in another account of the store, whose trash and backups keep deleted files until they expire"
		}
		if o = f.add(o); o.isShared {
			f.addAttachments(ctx, o, lives, parts)
		}
	}
}

// otherUserOf names something that is not erased, and may depend on a part of an account's user. It returns "" if there is none.
func (f *finder) otherUserOf(part doveadm.Leftover, account string) string {
	namesakes := f.staying[part.GuessedUser]
	switch {
	case len(namesakes) > 0:
		return "the account " + f.Root() + namesakes[0].path
	case f.hasKeptCopy(strings.TrimPrefix(account, f.Root())):
		return "a copy of the account"
	}
	return ""
}

// addStored takes a path of one user. It reports whether that is an account, or a directory above accounts.
func (f *finder) addStored(path string) bool {
	dir, isInStore := strings.CutPrefix(path, f.Root()+"/")
	dir = "/" + dir
	if !isInStore || !slices.ContainsFunc(f.lives, func(l *life) bool { return l.path == dir && l.where == inStore }) {
		return false
	}
	for _, l := range f.lives {
		if within(l.path, dir) && !slices.Contains(f.stored, l) {
			f.stored = append(f.stored, l)
		}
	}
	return true
}

// exists is true after an error too.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// needsDeletion reports whether remove has something to do.
func (o *Outside) needsDeletion() bool { return o.Stays == "" && (!o.isShared || len(o.files) > 0) }

func (o *Outside) remove() {
	if !o.isShared {
		o.failure = os.RemoveAll(o.Path)
	}
	for _, file := range o.files {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			o.failure = err
		}
		// Single-instance storage keeps one more link, by which it finds equal attachments.
		hash, _, _ := strings.Cut(filepath.Base(file), "-")
		link := filepath.Join(filepath.Dir(file), "hashes", hash)
		if info, err := os.Lstat(link); err == nil && info.Sys().(*syscall.Stat_t).Nlink == 1 {
			o.failure = errors.Join(o.failure, os.Remove(link))
		}
	}
}

// place looks at the place again.
func (o *Outside) place() Place {
	p := Place{Name: o.Title(), State: Unknown, Detail: o.Stays}
	hasOwnPath := !o.isShared && o.Path != ""
	remains := slices.ContainsFunc(o.files, exists) || hasOwnPath && exists(o.Path)
	switch {
	case o.failure != nil:
		p.State, p.Detail = Present, terminal.OneLine(o.failure)
	case remains && o.Stays == "":
		p.State, p.Detail = Present, fmt.Sprintf("it exists on this server; %s", adviceInUse)
	case remains && o.isMail:
		p.State = Present
	case o.Stays != "":
	case o.Doubt != "":
		p.Detail = o.Doubt
	default:
		p.State = Erased
	}
	return p
}
