package export

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/objstore"
	"pillarbox/objstore/durable"
)

// settleLeftovers handles what only an interrupted run has copied, because it has read another state.
// It stays, except for messages that this run has put elsewhere, and for the parts of a dbox, whose
// indexes describe one state. The directories that stay get the owner of top.
func (e *exporter) settleLeftovers(ctx context.Context, to Target, top objstore.Attr) error {
	paths := slices.AppendSeq(slices.Collect(maps.Keys(e.earlier.dirs)), maps.Values(e.earlier.files))
	if len(paths) == 0 || !to.isClosed() { // an open account may have new mail
		return nil
	}
	moved, err := e.earlier.findMoved(ctx, to.Dir)
	if err != nil {
		return err
	}
	slices.Sort(paths)
	for _, path := range slices.Backward(paths) { // children first
		switch {
		case moved[path], len(e.Damaged) == 0 && e.earlier.inCopiedDbox(to.Dir, path): // else it may be the only readable copy
			err = removeWhileLocked(path, e.checkLock)
		case isMessage(path) && !e.earlier.dirs[path]:
			e.Kept++
			err = dropUnnamedKeywords(path)
		case isOwn(path) && (e.earlier.dirs[path] || maildir.IsSearchIndex(filepath.Base(path))): // these get their names before their owners
			err = os.Lchown(path, int(top.Uid), int(top.Gid))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func isMessage(path string) bool {
	return maildir.IsMaildirMessage(filepath.Base(filepath.Dir(path)), filepath.Base(path))
}

// dropUnnamedKeywords removes the letters that a message's folder lacks now. Dovecot would give them to other keywords.
func dropUnnamedKeywords(path string) error {
	name := mailmerge.ParseName(filepath.Base(path))
	if !name.HasKeywords() {
		return nil
	}
	dir := filepath.Dir(path)
	var text []byte
	keywords := filepath.Join(filepath.Dir(dir), maildir.KeywordsFile)
	if st, err := os.Lstat(keywords); err == nil && st.Mode().IsRegular() && st.Size() <= mailmerge.MaxKeywordsSize {
		if text, err = os.ReadFile(keywords); err != nil {
			return err
		}
	}
	named := name.WithoutUnnamed(maildir.ParseKeywords(string(text)))
	if named == name {
		return nil
	}
	return errors.Join(os.Rename(path, filepath.Join(dir, named.String())), durable.SyncDir(dir))
}

// inCopiedDbox reports whether a path is among the folders or the storage of a dbox that this run has copied.
func (e earlier) inCopiedDbox(top, path string) bool {
	for dir := filepath.Dir(path); dir != top && mountpoint.Within(dir, top); dir = filepath.Dir(dir) {
		if name := filepath.Base(dir); name == maildir.DboxFolders || name == maildir.MdboxStorage {
			inbox := filepath.Join(filepath.Dir(dir), maildir.DboxInbox)
			if _, err := os.Lstat(inbox); err == nil && !e.dirs[inbox] {
				return true
			}
		}
	}
	return false
}

// findMoved returns the leftover Maildir messages of which this run has copied an intact one, under any name.
func (e earlier) findMoved(ctx context.Context, top string) (map[string]bool, error) {
	var leftover []mailmerge.Offer
	var copied []*mailmerge.Live
	files := &localFiles{}
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || !isMessage(path) {
			return err
		}
		a, err := onmount.Lstat(path)
		a.Ino, files.paths = objstore.Ino(len(files.paths)), append(files.paths, path)
		if e.files[identity(path)] == path {
			leftover = append(leftover, mailmerge.Offer{File: mailmerge.File{From: files, Name: entry.Name(), Attr: a}})
		} else {
			copied = append(copied, &mailmerge.Live{Path: path, Attr: a})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	inventory := mailmerge.NewInventory(mailmerge.NewComparer(files, files), top, nil, copied)
	inventory.AnyCopy = true
	findings, err := inventory.FindAll(ctx, leftover)
	moved := map[string]bool{}
	for i, found := range findings {
		moved[files.paths[leftover[i].Attr.Ino]], err = found.IsIntact(), cmp.Or(err, found.Err, found.Doubt)
	}
	return moved, err
}

// localFiles is a mailmerge.Source for comparisons. It has paths in any file system, and numbers them by their index.
type localFiles struct{ paths []string }

func (*localFiles) NextData(context.Context, objstore.Ino, uint64) (start, length uint64, _ error) {
	return 0, 0, errors.ErrUnsupported
}

func (*localFiles) CopyXattrs(context.Context, objstore.Ino, mailmerge.Inode) error {
	return errors.ErrUnsupported
}

func (*localFiles) Encrypted(context.Context, objstore.VolumeID) (bool, error) { return false, nil }

func (*localFiles) BucketOwner(context.Context, objstore.VolumeID) (string, error) { return "", nil }

func (*localFiles) Prefetch(context.Context, []objstore.Ino) error { return nil }

func (l *localFiles) Read(_ context.Context, ino objstore.Ino, off, length uint64) ([]byte, error) {
	f, err := os.Open(l.paths[ino])
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.NewSectionReader(f, int64(off), int64(length)))
	return data, errors.Join(err, f.Close())
}
