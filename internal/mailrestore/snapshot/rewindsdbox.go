package snapshot

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/dboxfile"
	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/objstore"
)

// liveSdboxFiles returns the message files, also those whose names have gained a suffix.
func (c *Comparison) liveSdboxFiles(ctx context.Context) (map[string]objstore.Attr, error) {
	if !slices.ContainsFunc(c.tree.dboxes, func(box Dbox) bool { return box.Format == "sdbox" }) {
		return nil, nil
	}
	return c.liveFiles(ctx, func(path string) bool {
		isMessage := strings.HasPrefix(filepath.Base(path), maildir.SdboxPrefix) && !strings.HasSuffix(path, maildir.LockSuffix)
		return isMessage && filepath.Base(filepath.Dir(path)) == maildir.DboxMails
	})
}

// earlierFiles returns a function that finds the snapshot's file with the inode or the name of a live sdbox file, or nil.
// A moved message keeps its inode.
func (c *Comparison) earlierFiles() func(path string, a objstore.Attr) *merge.File {
	now := map[*merge.Dir]string{}
	for ino, d := range c.tree.Known {
		if live := c.tree.live[ino]; live != nil {
			now[d] = live.Path
		}
	}
	byIno, byPath := map[objstore.Ino]*merge.File{}, map[string]*merge.File{}
	for _, f := range c.tree.mail {
		byIno[f.Ino], byPath[filepath.Join(now[f.Dir], f.Name)] = f, f
	}
	return func(path string, a objstore.Attr) *merge.File {
		if f := byIno[a.Ino]; f != nil && f.Attr.Atime == a.Atime {
			return f
		}
		return byPath[path]
	}
}

// RepairSdbox puts back the message files that were overwritten or renamed, which Dovecot never does. It sets the
// damaged newer ones aside, because Dovecot would fail on them forever. It skips the files of an earlier call, and
// reports whether either call has changed any.
func (c *Comparison) RepairSdbox(ctx context.Context) (repaired bool, _ error) {
	live, err := c.liveSdboxFiles(ctx)
	if err != nil {
		return false, err
	}
	r := &sdboxRepair{Comparison: c, Rewind: c.tree.snapshot.Rewind, files: live, earlier: c.earlierFiles(), guids: map[objstore.Ino]string{}}
	for _, path := range slices.Sorted(maps.Keys(live)) {
		if r.judged[live[path].Ino] {
			continue
		}
		if err := r.repair(ctx, path); err != nil {
			return false, fmt.Errorf("%q: %w", path, err)
		}
	}
	r.judged = map[objstore.Ino]bool{}
	for _, a := range live {
		r.judged[a.Ino] = true
	}
	return r.changed, nil
}

// ReportRenamedSdbox names the message files that a program has given the UID of another message, as by swapping two.
func (c *Comparison) ReportRenamedSdbox(ctx context.Context) error {
	live, err := c.liveSdboxFiles(ctx)
	if err != nil {
		return err
	}
	earlier := c.earlierFiles()
	for _, path := range slices.Sorted(maps.Keys(live)) {
		a := live[path]
		f := earlier(path, a)
		isUntouched := f != nil && f.Ino == a.Ino && f.Attr.Ctime == a.Ctime
		if isUntouched || !maildir.IsDboxFile(path) {
			continue
		}
		inode, err := c.mount.Source.Stat(ctx, a.Ino)
		if err != nil && !objstore.Gone(err) {
			return err
		} else if inode.FirstName == "" || inode.FirstName == objstore.FirstName(c.tree.probe.Stat(filepath.Dir(path)).Ino, filepath.Base(path)) {
			continue
		}
		reason := fmt.Sprintf("a program has renamed it from %q, so it may have the UID, the flags or the folder of another message; rename it back, and repeat the command", filepath.Base(inode.FirstName))
		c.tree.snapshot.Rewind.Report(Change{Action: Unverified, Path: path, Error: reason})
	}
	return c.tree.probe.Err()
}

// sdboxRepair has the state of RepairSdbox.
type sdboxRepair struct {
	*Comparison
	*Rewind
	files   map[string]objstore.Attr
	earlier func(path string, a objstore.Attr) *merge.File

	scanner   dboxfile.Scanner
	originals *sdboxOriginals         // nil until one is needed
	guids     map[objstore.Ino]string // of the live files that hasCopy has read
}

func (r *sdboxRepair) repair(ctx context.Context, path string) error {
	f, err := r.versionInSnapshot(ctx, withoutSuffix(path), r.files[path])
	switch renamed := !maildir.IsDboxFile(path); {
	case err != nil, renamed && f != nil:
	case renamed:
		err = r.repairRenamed(ctx, path)
	case f == nil:
		err = r.repairNewer(ctx, path)
	default:
		err = r.repairOlder(ctx, path, f)
	}
	if objstore.Gone(err) { // the user has just expunged it
		return nil
	}
	return err
}

// versionInSnapshot returns nil for newer mail. A name does not identify a message, because
// Dovecot starts again at u.1 in a folder that has lost its index and its files.
func (r *sdboxRepair) versionInSnapshot(ctx context.Context, name string, a objstore.Attr) (*merge.File, error) {
	f := r.earlier(name, a)
	if f == nil || f.Ino == a.Ino && f.Attr.Atime == a.Atime {
		return f, nil
	}
	first, err := r.readFirst(ctx, a)
	if mailmerge.IsDamaged(err) {
		return f, nil
	} else if err != nil || !first.isIntact() {
		return f, err
	} else if err := r.tree.snapshot.Prefetch(ctx, []objstore.Ino{f.Ino}); err != nil {
		return nil, err
	}
	was, err := r.readFrom(ctx, f.From, f.Attr)
	if isOther := was.isIntact() && was.GUID() != first.GUID() && !first.HasGarbledGUIDOf(was.Record); isOther {
		return nil, err
	}
	return f, err
}

func (r *sdboxRepair) repaired(path string, err error) {
	r.changed = true
	r.report(Change{Action: Repaired, Path: path}, err)
}

// replaceBad keeps the bad file out of the trash, from which the next rollback would return it.
func (r *sdboxRepair) replaceBad(ctx context.Context, path string, write func() error) {
	err := r.setAside(ctx, path)
	if err == nil {
		err = write()
	}
	if err == nil {
		err = mailmerge.DropIndexCache(ctx, r.mount.Store, filepath.Dir(path))
	}
	r.repaired(path, err)
}

func (r *sdboxRepair) setAside(ctx context.Context, path string) error {
	return r.moveFile(ctx, path, dboxfile.BrokenName(path, uint64(r.files[path].Ino)))
}

func (r *sdboxRepair) repairOlder(ctx context.Context, path string, f *merge.File) error {
	a := r.files[path]
	unchanged := f.Attr.Ctime == a.Ctime && mailmerge.LooksAlike(f.Attr, a)
	if unchanged && !r.tree.snapshot.Suspect {
		return nil
	}
	is, err := sumOf(ctx, mailmerge.File{From: r.mount.Contents, Attr: a})
	if err == nil && !unchanged {
		var was string
		if err = r.tree.snapshot.Prefetch(ctx, []objstore.Ino{f.Ino}); err == nil {
			was, err = sumOf(ctx, f.Offer())
		}
		if unchanged = was == is; err != nil {
			return err
		}
	}
	if mailmerge.IsDamaged(err) || err == nil && !unchanged {
		r.replaceBad(ctx, path, func() error { return r.putBack(ctx, f, path) })
		return nil
	}
	return err
}

// repairNewer finds the earlier text in the trash, or in a file such as u.N.bak.
func (r *sdboxRepair) repairNewer(ctx context.Context, path string) error {
	a := r.files[path]
	first, err := r.readFirst(ctx, a)
	if err != nil {
		return err
	}
	now := first
	if first.attr.Ino != a.Ino {
		if now, err = r.read(ctx, a); err != nil {
			return err
		}
	}
	was, err := r.originalOf(ctx, path, first)
	if err != nil {
		return err
	} else if !was.isIntact() {
		was = first
	}
	if err := r.returnNamesake(ctx, path, was); err != nil {
		return err
	}
	if was.lost || !was.isIntact() {
		r.Report(Change{Action: Overwritten, Path: path})
	}
	if !was.isIntact() && !now.isIntact() {
		r.changed = true
		return r.setAside(ctx, path)
	} else if !was.isIntact() || was.attr.Ino == a.Ino {
		return nil
	}
	same, err := now.isMessage(was)
	if err == nil && !same {
		r.RepairedNewer = append(r.RepairedNewer, path)
		r.replaceBad(ctx, path, func() error { return r.write(ctx, was, path) })
	}
	return err
}

// returnNamesake takes a newer message, and looks in the trash for another that has had its name. Either a program has
// replaced that one, or Dovecot has lost the folder's files and has started again at u.1.
func (r *sdboxRepair) returnNamesake(ctx context.Context, path string, now sdboxFile) error {
	other, err := r.originalOf(ctx, path, sdboxFile{})
	if err != nil || !other.isIntact() || !now.isIntact() {
		return err
	} else if other.GUID() == now.GUID() || r.Deleted(other.attr.Ino, filepath.Base(path)) {
		return nil
	}
	present, err := r.hasCopy(ctx, other)
	if err != nil {
		return err
	}
	isDouble, err := r.hasCopyAmong(ctx, now, func(p string) bool { return p != path && filepath.Dir(p) == filepath.Dir(path) })
	if err != nil {
		return err
	}
	isDisplaced := !present && !r.Has(other.attr.Ino)
	if isDisplaced {
		r.displace(path, other)
	}
	if isDisplaced || isDouble {
		r.Report(Change{Action: Unverified, Path: path, Error: "it has taken the name of another message, which returns beside it; delete it if it is a script's copy"})
	}
	return nil
}

// displace has Dovecot import a message whose name another file has taken.
func (r *sdboxRepair) displace(path string, f sdboxFile) {
	entry := objstore.TrashEntry{Name: filepath.Base(path), Attr: f.attr}
	r.Displaced = append(r.Displaced, &merge.File{TrashEntry: entry, From: r.mount.Contents, Dir: &merge.Dir{Path: filepath.Dir(path)}})
}

func (r *sdboxRepair) write(ctx context.Context, f sdboxFile, path string) error {
	return r.replace(ctx, mailmerge.File{From: r.mount.Contents, Attr: f.attr}, path)
}

func withoutSuffix(path string) string {
	uid, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), maildir.SdboxPrefix), ".")
	return filepath.Join(filepath.Dir(path), maildir.SdboxPrefix+uid)
}

// repairRenamed takes a suffix off an intact file, unless the account or the trash has the message in another one.
func (r *sdboxRepair) repairRenamed(ctx context.Context, path string) error {
	a, name := r.files[path], withoutSuffix(path)
	if r.tree.paths[path] || !maildir.IsDboxFile(name) {
		return nil
	}
	now, err := r.readFirst(ctx, a)
	if err != nil {
		return err
	} else if now.isIntact() && now.attr.Ino != a.Ino {
		return r.returnOverwritten(ctx, path, now)
	} else if !now.isIntact() {
		return r.reportUnlessCopy(ctx, path, name)
	} else if strings.HasSuffix(path, dboxfile.BrokenSuffix) { // its text was changed
		return nil
	}
	if _, taken := r.files[name]; taken {
		return nil
	} else if was, err := r.originalOf(ctx, name, now); err != nil || was.isIntact() && was.attr.Ino != a.Ino {
		return err
	} else if present, err := r.hasCopy(ctx, now); present || err != nil {
		return err
	}
	r.files[name], r.RepairedNewer = a, append(r.RepairedNewer, name)
	r.repaired(name, r.moveFile(ctx, path, name))
	if now.lost {
		r.Report(Change{Action: Overwritten, Path: name})
	}
	return nil
}

// returnOverwritten takes the first text of a file that was overwritten, and then renamed by the script or by Dovecot.
func (r *sdboxRepair) returnOverwritten(ctx context.Context, path string, first sdboxFile) error {
	name := withoutSuffix(path)
	if present, err := r.hasCopy(ctx, first); present || err != nil {
		return err
	}
	if _, taken := r.files[name]; !taken {
		r.files[name], r.RepairedNewer = first.attr, append(r.RepairedNewer, name)
		r.repaired(name, r.write(ctx, first, name))
		return nil
	}
	r.displace(name, first)
	if path == name+dboxfile.BrokenSuffix {
		r.Report(Change{Action: Unverified, Path: name, Error: "it may be the part that Dovecot has salvaged of an overwritten message, which returns beside it"})
	}
	return nil
}

// reportUnlessCopy names a damaged file that has lost its name, unless the trash has the original. If another file has the name, it is
// the original or, beside a broken one, the part that Dovecot has salvaged.
func (r *sdboxRepair) reportUnlessCopy(ctx context.Context, path, name string) (err error) {
	var salvaged sdboxFile
	if a, beside := r.files[name]; beside && !strings.HasSuffix(path, dboxfile.BrokenSuffix) {
		return nil
	} else if beside {
		if salvaged, err = r.read(ctx, a); err != nil && !objstore.Gone(err) {
			return err
		} else if salvaged.isIntact() && a.Mtime < r.files[path].Mtime { // an earlier rollback has put the original back
			return nil
		}
	}
	was, err := r.originalOf(ctx, name, salvaged)
	if err == nil && !was.isIntact() {
		r.Report(Change{Action: Overwritten, Path: path})
	}
	return err
}

// hasCopy looks for a newer message in the live files.
func (r *sdboxRepair) hasCopy(ctx context.Context, of sdboxFile) (bool, error) {
	return r.hasCopyAmong(ctx, of, func(string) bool { return true })
}

func (r *sdboxRepair) hasCopyAmong(ctx context.Context, of sdboxFile, counts func(path string) bool) (bool, error) {
	for path, a := range r.files {
		isOlder := a.Size != of.attr.Size && a.Ctime < r.Since.UnixNano()
		if isOlder || !maildir.IsDboxFile(path) || !counts(path) {
			continue
		}
		if _, known := r.guids[a.Ino]; !known {
			other, err := r.readFirst(ctx, a)
			if err != nil && !objstore.Gone(err) {
				return false, err
			}
			r.guids[a.Ino] = other.GUID()
		}
		if r.guids[a.Ino] == of.GUID() {
			return true, nil
		}
	}
	return false, nil
}

func sumOf(ctx context.Context, f mailmerge.File) (string, error) {
	sum := sha256.New()
	err := f.ReadRange(ctx, sum, 0, f.Attr.Size)
	return string(sum.Sum(nil)), err
}
