package erase

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/offsite/shipping"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/objstore"
	"pillarbox/objstore/ship"
	"pillarbox/objstore/volume"
)

// The values of Account.Where.
const (
	inStore   = "store"
	inTrash   = "trash"
	inBackups = "backups"
)

// life is an account, or a directory above accounts, from its creation to its removal. Paths begin at the root of the store.
type life struct {
	ids    []objstore.Identity // more than one if a program has set its atime, before release 0.8
	former []objstore.Identity // the accounts that a restore has continued in it
	paths  []string            // all that it is known to have had
	seenIn map[*location]bool
	copyOf *copied // set if it may be a copy of the target
	wanted bool    // it may concern the target

	// These describe the newest state that has it.
	newest adminapi.Directory
	where  string
	from   *location // with backup, if only backups have it
	backup *ship.Backup
	parent *life
	path   string // follows the later renames of the directories above it
	inside bool   // path is at or below the target
}

func (l *life) id() objstore.Identity { return l.ids[0] }

func (l *life) isAccount() bool { return l.id().Ino.IsVolumeRoot() }

func (l *life) hasMail() bool { return l.isAccount() || l.newest.Files > 0 }

// numbered is an inode of one store, which never issues a number twice. A restored store has another FSID.
type numbered struct {
	fsid string
	ino  objstore.Ino
}

// survey finds the lives that concern a path, in the store, its trash and its backups.
type survey struct {
	Target
	locations []*location
	recorded  identities // by erasures of the path

	store  adminapi.Directories
	lives  []*life // the newest first
	byID   map[objstore.Identity]*life
	byIno  map[numbered]*life
	copies []*copied             // of the target
	wanted map[objstore.Ino]bool // the numbers of the wanted lives, in any store
	again  bool                  // a pass has learned something about a life that it had already passed
}

func newSurvey(t Target, locations []*location, records ...ship.Erasure) *survey {
	s := &survey{Target: t, locations: locations, byID: map[objstore.Identity]*life{}, byIno: map[numbered]*life{}, wanted: map[objstore.Ino]bool{}}
	s.recorded, _ = decisions(records)
	for id := range s.recorded {
		s.wanted[id.Ino] = true
	}
	return s
}

// within is mountpoint.Within for clean paths.
func within(p, dir string) bool {
	rest, found := strings.CutPrefix(p, dir)
	return found && (rest == "" || rest[0] == '/')
}

// run leaves the failure to search a location in its err.
func (s *survey) run(ctx context.Context) (err error) {
	if s.store, err = s.listStore(ctx); err != nil {
		return fmt.Errorf("list the accounts: %w", err)
	}
	for s.again = true; s.again; {
		s.add(s.store.FSID, s.store.List, nil, nil)
		s.link()
		s.again = false
		for _, l := range s.locations {
			if l.backups != nil && l.err == nil {
				l.err = s.search(ctx, l)
			}
		}
		s.link()
		s.findCopies()
	}
	return context.Cause(ctx)
}

func (s *survey) search(ctx context.Context, l *location) error {
	times, err := l.backups.Times(ctx)
	outliner := l.backups.Outliner()
	for i := len(times) - 1; i >= 0 && err == nil; i-- {
		s.Progress("searching the backups", int64(len(times)-1-i), int64(len(times)))
		var b *ship.Backup
		if b, err = l.backups.Get(ctx, times[i]); err == nil {
			err = l.backups.Follow(ctx, b, func(b *ship.Backup) error { return s.visit(ctx, l, outliner, b) })
		}
	}
	return err
}

// visit reads the directories above the accounts first, because those are free and tell which accounts to download.
func (s *survey) visit(ctx context.Context, l *location, outliner *ship.Outliner, b *ship.Backup) error {
	about, err := shipping.AboutBackup(b)
	if err != nil {
		return err
	}
	outline, err := outliner.Read(ctx, b)
	if err != nil {
		return err
	}
	names, err := outline.Names(ctx)
	if err != nil {
		return err
	}
	dirs, err := describe(ctx, backedUp{volume.Tree{View: outline}}, directoriesIn(names, func(n ship.Name) bool { return !n.Ino.IsVolumeRoot() }))
	if err != nil {
		return err
	}
	s.add(about.FSID, dirs, l, b)
	var accounts []objstore.VolumeID
	chosen := map[objstore.Ino]bool{}
	for _, n := range names {
		if n.Ino.IsVolumeRoot() && s.mayConcern(about.FSID, n) {
			accounts, chosen[n.Ino] = append(accounts, n.Ino.Volume()), true
		}
	}
	if outline, err = outliner.Read(ctx, b, accounts...); err != nil {
		return err
	}
	dirs, err = describe(ctx, backedUp{volume.Tree{View: outline}}, directoriesIn(names, func(n ship.Name) bool { return chosen[n.Ino] }))
	if err == nil {
		s.add(about.FSID, dirs, l, b)
	}
	return err
}

// mayConcern takes an account of a backup. One that the store no longer has may have had the path at another time.
func (s *survey) mayConcern(fsid string, n ship.Name) bool {
	paths := pathsBelow(s.byIno[numbered{fsid, n.Parent}], n.Path)
	if s.wanted[n.Ino] || slices.ContainsFunc(paths, s.isAtTarget) {
		return true
	}
	return s.byIno[numbered{fsid, n.Ino}] == nil && s.byIno[numbered{s.store.FSID, n.Ino}] == nil
}

func (s *survey) isAtTarget(p string) bool { return within(p, s.storePath()) }

// pathsBelow returns a path, and its variants for the other paths of its directory, which may be nil.
func pathsBelow(parent *life, p string) []string {
	paths := []string{p}
	if parent != nil {
		for _, dir := range parent.paths {
			paths = append(paths, path.Join(dir, path.Base(p)))
		}
	}
	return paths
}

// add takes the directories of one state. From and b are nil for the live store.
func (s *survey) add(fsid string, dirs []adminapi.Directory, from *location, b *ship.Backup) {
	for _, d := range dirs {
		parent, l := s.byIno[numbered{fsid, d.Parent}], s.byID[d.ID]
		if l == nil {
			l = s.byIno[numbered{fsid, d.ID.Ino}]
		}
		isNew := l == nil
		if isNew {
			l = s.newLife(d, parent, from, b)
		}
		if !slices.Contains(l.ids, d.ID) {
			l.ids = append(l.ids, d.ID)
		}
		s.byID[d.ID], s.byIno[numbered{fsid, d.ID.Ino}], l.seenIn[from] = l, l, true
		for _, id := range mailmerge.OwnerOf("", objstore.Attr{}, d.Former).Former {
			if !slices.Contains(l.former, id) {
				l.former = append(l.former, id)
			}
		}
		for _, p := range append(pathsBelow(parent, string(d.Path)), objstore.EarlierPaths(d.Earlier)...) {
			if !slices.Contains(l.paths, p) {
				l.paths, s.again = append(l.paths, p), s.again || !isNew && !l.isAccount()
			}
		}
		if !l.wanted && (s.recorded[d.ID] || slices.ContainsFunc(l.paths, s.isAtTarget)) {
			l.wanted, s.wanted[d.ID.Ino], s.again = true, true, s.again || !isNew
		}
	}
}

func (s *survey) newLife(d adminapi.Directory, parent *life, from *location, b *ship.Backup) *life {
	l := &life{seenIn: map[*location]bool{}, newest: d, where: inStore, from: from, backup: b, parent: parent, path: string(d.Path)}
	if from != nil {
		l.where = inBackups
	} else if d.Removed {
		l.where = inTrash
	}
	if parent != nil {
		l.path = path.Join(parent.path, path.Base(l.path))
	}
	l.inside, s.lives = s.isAtTarget(l.path), append(s.lives, l)
	return l
}

// link wants the lives that a restore connects with a wanted one, and those that may be the same.
func (s *survey) link() {
	for found := true; found; {
		found = false
		related := identities{}
		for _, l := range s.lives {
			if l.wanted {
				related.add(slices.Concat(l.ids, l.former)...)
			}
		}
		for _, l := range s.lives {
			if l.wanted {
				continue
			}
			continues := related.hasAny(l.former) || s.recorded.hasAny(l.former)
			if continues || related.hasAny(l.ids) || s.mayBeTouched(l) {
				l.wanted, s.wanted[l.id().Ino], s.again, found = true, true, true, true
			}
		}
	}
}

// mayBeTouched reports whether an earlier store has an account with the number of a wanted one, and another time of
// creation. Either a program has set that time, or the restore of the store has issued the number again.
func (s *survey) mayBeTouched(l *life) bool { return l.isAccount() && s.wanted[l.id().Ino] }

// identitiesOf includes the accounts that the lives continue, unless those belong to another life.
func (s *survey) identitiesOf(lives []*life) (list []objstore.Identity) {
	listed := identities{}
	for _, l := range lives {
		for _, id := range slices.Concat(l.ids, l.former) {
			if other := s.byID[id]; !listed[id] && (other == nil || other == l) {
				list, listed[id] = append(list, id), true
			}
		}
	}
	return list
}
