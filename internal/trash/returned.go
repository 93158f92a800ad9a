package trash

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/objstore"
)

// messageID identifies a message in any folder: by its Maildir name and size, or by its sdbox GUID.
type messageID struct {
	name string
	size uint64
}

// liveCopy is a message of a live account.
type liveCopy struct {
	folder  string
	ino     objstore.Ino
	changed int64
	from    string // the folder whose entries it stands for, once they have claimed it
}

func (f *file) isSdboxMessage() bool { return !f.isMessage() && maildir.IsMessagePath(f.path()) }

// mayFollow reports whether a ctime can be later than the file's deletion.
func (f *file) mayFollow(ctime int64) bool { return ctime >= f.Deleted-int64(clockSkew) }

// findReturned finds the messages that the account has again, in another folder or under another
// name. A backup has returned them, and the user may have moved them since. The result has
// unix.EEXIST for these, and an error for each message that it cannot identify.
func (p *plan) findReturned(ctx context.Context, files []*file) (map[*file]error, error) {
	if p.snapshot != nil || p.To.IsSet() || p.tree.volume == objstore.RootVolume {
		return nil, nil
	}
	live, err := p.liveCopies(ctx, files)
	if err != nil || len(live) == 0 {
		return nil, err
	}
	returned := map[*file]error{}
	for _, f := range files {
		var copies []*liveCopy
		if f.isMessage() {
			copies = live[messageID{placeOf(f.path()).name, f.Attr.Size}]
		} else if f.isSdboxMessage() {
			guid, err := p.sdboxGUID(ctx, f)
			copies, returned[f] = live[messageID{name: guid}], err
		}
		folder := f.folder().path
		if slices.ContainsFunc(copies, func(c *liveCopy) bool { return c.folder == folder || c.from == folder }) {
			returned[f] = unix.EEXIST
		} else if i := slices.IndexFunc(copies, func(c *liveCopy) bool { return p.standsFor(c, f) }); i >= 0 {
			returned[f], copies[i].from = unix.EEXIST, folder
			p.note(noteMoved)
		}
	}
	return returned, nil
}

// standsFor reports whether a copy in another folder is the deleted message itself. A deleted folder
// gets back the messages that the user also had elsewhere.
func (p *plan) standsFor(c *liveCopy, f *file) bool {
	switch {
	case c.from != "" || c.ino == f.Ino || f.path() == p.Path || isTrashFolder(p.tree.top.path, c.folder):
		return false
	case f.dir.removed():
		return f.mayFollow(c.changed) && !p.twins.has(f, c.folder)
	}
	return true
}

// liveCopies lists the messages of the account that may be copies of some files, which come newest first.
func (p *plan) liveCopies(ctx context.Context, files []*file) (map[messageID][]*liveCopy, error) {
	var oldestSdbox *file
	names := map[string]bool{}
	for _, f := range files {
		if f.isMessage() {
			names[placeOf(f.path()).name] = true
		} else if f.isSdboxMessage() {
			oldestSdbox = f
		}
	}
	if len(names) == 0 && oldestSdbox == nil {
		return nil, nil
	}
	live, seen := map[messageID][]*liveCopy{}, map[placedName]bool{}
	return live, eachMessage(ctx, p.tree.top.path, func(path string) (err error) {
		place, sdbox := placeOf(path), maildir.IsDboxFile(path)
		wanted := names[place.name]
		if sdbox {
			place.folder, wanted = filepath.Dir(path), oldestSdbox != nil
		}
		if !wanted || seen[place] {
			return nil
		}
		var st unix.Stat_t
		if err := unix.Lstat(path, &st); err != nil {
			return &os.PathError{Op: "stat", Path: path, Err: err}
		}
		var id messageID
		if !sdbox {
			id = messageID{place.name, uint64(st.Size)}
		} else if st.Mode&unix.S_IFMT == unix.S_IFREG && oldestSdbox.mayFollow(st.Ctim.Nano()) {
			id.name, err = p.liveSdboxGUID(path, st.Size)
		}
		if seen[place] = err == nil; id.name != "" {
			live[id] = append(live[id], &liveCopy{folder: place.folder, ino: objstore.Ino(st.Ino), changed: st.Ctim.Nano()})
		}
		return err
	})
}
