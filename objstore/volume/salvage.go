package volume

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"pillarbox/objstore"
)

// These functions precede Repair when a range of keys was lost. They restore the
// records that other records depend on, so that Repair keeps files under their names.

// A counter that may have gone back skips this many values. Caches, external pools
// and backups may still hold data under the lost ones.
const (
	skippedNumbers = 1 << 24
	skippedVolumes = 1 << 12
)

// ProblemAccount is the kind of problem in which an account has lost its name.
const ProblemAccount = "account"

// KeyInode returns the file or directory that a key describes.
func KeyInode(key []byte) (objstore.Ino, bool) {
	ino, ok := keyIno(key)
	return ino, ok && slices.Contains([]byte{kInode, kRegion, kDirent, kXattr}, key[prefixLen-1])
}

// Salvage recreates the missing directories of a volume and its record, and advances
// its counters. Highest is the highest volume ID in the store.
func Salvage(v View, vol, highest objstore.VolumeID, now int64) (Delta, []Problem, error) {
	s := &salvager{now: now, dirs: map[objstore.Ino]objstore.Ino{}}
	s.auditor = newAuditor(v, vol, func(p Problem) { s.found = append(s.found, p) })
	s.fix = &fixer{v: v, id: vol, at: map[string]int{}}
	if err := s.run(highest); err != nil {
		return nil, nil, fmt.Errorf("salvage volume %d: %w", vol, err)
	}
	return s.fix.delta, s.found, nil
}

type salvager struct {
	*auditor
	now   int64
	found []Problem
	dirs  map[objstore.Ino]objstore.Ino // directories that entries refer to, and their parents if known
	owner objstore.Attr                 // of any file that is left
}

func (s *salvager) run(highest objstore.VolumeID) error {
	rec, known, err := loadVolume(s.v, s.vol, nil)
	if err != nil || rec.sealed { // a sealed volume is being removed
		return err
	}
	err = s.eachOf(kInode, func(ino objstore.Ino, key, val []byte) error {
		var in inode
		if s.number(ino.Local()); decodeInode(&in, ino, key, val) == nil {
			s.owner = in.Attr
		}
		return nil
	})
	if err = cmp.Or(err, s.eachOf(kDirent, s.noteName), s.eachOf(kCookie, s.noteListing)); err != nil {
		return err
	}
	if !known && s.highest == 0 && s.vol != objstore.RootVolume {
		return nil // nothing is left, or the volume was removed
	}
	s.dirs[objstore.VolumeRoot(s.vol)] = objstore.VolumeRoot(objstore.RootVolume)
	for _, dir := range slices.Sorted(maps.Keys(s.dirs)) {
		if err := s.restoreDir(dir); err != nil {
			return err
		}
	}
	rec.next = max(rec.next, s.highest+1, firstNumber) + skippedNumbers
	if s.vol == objstore.RootVolume {
		rec.nextVol = min(max(rec.nextVol, highest+1)+skippedVolumes, objstore.MaxVolume+1)
	}
	s.fix.set(appendPrefix(nil, s.vol, kVolume), rec.appendTo(nil))
	return nil
}

func (s *salvager) noteEntry(dir objstore.Ino, e dirent) {
	s.number(e.cookie)
	if _, ok := s.dirs[dir]; !ok {
		s.dirs[dir] = 0
	}
	if e.isDir() && e.ino.Volume() == s.vol {
		s.dirs[e.ino] = dir
	}
}

func (s *salvager) noteName(dir objstore.Ino, key, val []byte) error {
	if e, err := decodeDirent(key, val); err == nil {
		s.noteEntry(dir, e)
	}
	return nil
}

// noteListing also restores a name from its listing entry where Repair would not: that of
// an account, and that of a lost file, which Repair then reports.
func (s *salvager) noteListing(dir objstore.Ino, key, val []byte) error {
	e, name, err := decodeCookieRecord(key, val)
	if err != nil {
		return nil // Repair reports it
	}
	s.noteEntry(dir, e)
	nameKey := appendNameKey(nil, kDirent, dir, string(name))
	if named, err := s.v.Get(nameKey); err != nil || named != nil {
		return err
	}
	var target []byte
	if e.ino.Volume() == s.vol {
		target, err = s.v.Get(appendInoKey(nil, kInode, e.ino))
	}
	if err == nil && target == nil {
		s.fix.set(nameKey, appendDirent(nil, e))
	}
	return err
}

func (s *salvager) restoreDir(dir objstore.Ino) error {
	if val, err := s.v.Get(appendInoKey(nil, kInode, dir)); err != nil || val != nil {
		return err
	}
	attr := objstore.Attr{
		Ino: dir, Mode: objstore.ModeDir | 0o700, Nlink: 2, Uid: s.owner.Uid, Gid: s.owner.Gid,
		Atime: s.now, Mtime: s.now, Ctime: s.now, Parent: cmp.Or(s.dirs[dir], objstore.VolumeRoot(s.vol)),
	}
	if s.vol == objstore.RootVolume {
		attr.Mode |= 0o055
	}
	s.fix.putInode(&inode{Attr: attr})
	s.report(Problem{Kind: ProblemRoot, Ino: dir, Detail: "the directory was recreated; check its owner and mode"})
	return nil
}

// SalvageAccounts makes the root volume name exactly the volumes that exist. Accounts
// says for each volume with a record whether it needs a name. One that has lost its name
// becomes lost-account-NUMBER in the top directory. Parents has the directory of each named volume.
func SalvageAccounts(root View, accounts map[objstore.VolumeID]bool) (_ Delta, parents map[objstore.VolumeID]objstore.Ino, found []Problem, _ error) {
	top := objstore.VolumeRoot(objstore.RootVolume)
	f := &fixer{v: root, id: objstore.RootVolume, at: map[string]int{}}
	parents = map[objstore.VolumeID]objstore.Ino{}
	err := newAuditor(root, objstore.RootVolume, nil).eachOf(kDirent, func(dir objstore.Ino, key, val []byte) error {
		e, err := decodeDirent(key, val)
		if err != nil || e.ino.Volume() == objstore.RootVolume {
			return nil
		}
		name := string(key[inoKeyLen:])
		if _, exists := accounts[e.ino.Volume()]; exists {
			parents[e.ino.Volume()] = dir
			return nil
		}
		f.dropEntry(dir, name, e)
		found = append(found, Problem{Kind: ProblemDangling, Ino: dir, Name: name, Detail: "the whole account is lost"})
		return nil
	})
	pending, pendingErr := Pending(root)
	var recordErr error
	f.vol, _, recordErr = loadVolume(root, objstore.RootVolume, nil)
	if err = cmp.Or(err, pendingErr, recordErr); err != nil {
		return nil, nil, nil, fmt.Errorf("salvage the names of accounts: %w", err)
	}
	for _, vol := range slices.Sorted(maps.Keys(accounts)) {
		if _, named := parents[vol]; named || !accounts[vol] || slices.Contains(pending, vol) {
			continue
		}
		parents[vol] = top
		f.putEntry(top, fmt.Sprintf("lost-account-%d", vol), dirent{ino: objstore.VolumeRoot(vol), typ: objstore.ModeDir, cookie: f.number()})
		found = append(found, Problem{Kind: ProblemAccount, Ino: objstore.VolumeRoot(vol), Detail: "its name is lost; rename it before the mail server creates the account again"})
	}
	if f.volDirty {
		f.set(appendPrefix(nil, objstore.RootVolume, kVolume), f.vol.appendTo(nil))
	}
	return f.delta, parents, found, nil
}

// NeedsName reports whether a volume has a record, and if so, whether it should have a
// name in the root volume.
func NeedsName(v View, vol objstore.VolumeID) (exists, needs bool, err error) {
	rec, exists, err := loadVolume(v, vol, nil)
	return exists, !rec.sealed && !rec.dropped, err
}

// SetParent returns the writes that make a directory the parent of a volume's root.
func SetParent(v View, vol objstore.VolumeID, parent objstore.Ino) (Delta, error) {
	root := objstore.VolumeRoot(vol)
	var in inode
	if err := readInode(v, root, &in); err != nil || in.Parent == parent {
		if objstore.Gone(err) {
			err = nil // the volume is being removed
		}
		return nil, err
	}
	f := &fixer{v: v, id: vol, at: map[string]int{}}
	err := f.inode(root, func(in *inode) { in.Parent = parent })
	return f.delta, err
}
