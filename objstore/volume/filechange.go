package volume

import (
	"encoding/json"
	"fmt"

	"pillarbox/objstore"
)

var errAssumption = fmt.Errorf("the path is not as the client assumed: %w", objstore.Exist)

func putFile(t *tx, c objstore.PutFile) (res objstore.Result, err error) {
	if !hasValidContents(c) {
		return res, objstore.Invalid
	}
	at, err := findFile(t, c.Path)
	if err != nil {
		return res, err
	}
	in, err := unnamedFile(t, c.Ino, c.Filled)
	if err != nil {
		return res, err
	}
	in.Mode, in.Uid, in.Gid = objstore.ModeRegular|c.Mode&0o7777, at.dir.Uid, at.dir.Gid
	if c.SetOwner {
		in.Uid = c.Uid
	}
	if c.SetOwner && at.dir.Mode&objstore.ModeSetgid == 0 {
		in.Gid = c.Gid
	}
	c.Ino = in.Ino
	written, err := t.write(c.Write())
	if err != nil {
		return res, err
	}
	in.Ctime = t.now // the client may have chosen any mtime
	if len(c.Record) > 0 {
		if _, err := t.setXattr(objstore.SetXattr{Ino: in.Ino, Name: objstore.S3ObjectAttr, Value: c.Record}); err != nil {
			return res, err
		}
	}
	link := objstore.Link{Ino: in.Ino, Parent: at.dir.Ino, Name: c.Path.Name(), Over: at.entry.ino}
	if res, err = giveName(t, link, at.dir, in, at.entry); err != nil {
		return res, err
	}
	res.Chunks = written.Chunks
	at.report(&res)
	return res, nil
}

func hasValidContents(c objstore.PutFile) bool {
	switch {
	case c.Filled > 0:
		return c.Ino != 0 && len(c.Body) == 0
	case len(c.Body) != 1:
		return len(c.Body) == 0
	}
	e := c.Body[0]
	return e.Off == 0 && (e.Kind == objstore.Inline || e.Kind == objstore.Resident)
}

// unnamedFile returns a new inode, or takes the orphan that the client has created.
func unnamedFile(t *tx, ino objstore.Ino, size uint64) (*inode, error) {
	if ino == 0 {
		return t.newInode()
	}
	if ino.Volume() != t.id {
		return nil, objstore.CrossVolume
	}
	in, err := t.live(ino)
	if err != nil {
		return nil, err
	}
	unnamed := in.Nlink == 0 && in.trashRefs == 0
	asAssumed := in.IsRegular() && in.Size == size && !in.HasXattr
	if !unnamed || !asAssumed {
		return nil, objstore.Invalid
	}
	t.del(t.inoKey(kOrphan, ino))
	return in, nil
}

func removeFile(t *tx, c objstore.RemoveFile) (res objstore.Result, err error) {
	at, err := findFile(t, c.Path)
	if err != nil {
		return res, err
	}
	if res, err = t.remove(objstore.Remove{Parent: at.dir.Ino, Name: c.Path.Name()}); err != nil {
		return res, err
	}
	at.report(&res)
	if res.Occupied = at.dir.Nlink > 2; res.Occupied || at.dir == at.top {
		return res, nil
	}
	removed := t.cookieKey(at.dir.Ino, at.entry.cookie)
	err = t.v.Scan(appendInoKey(t.scratch[:0], kCookie, at.dir.Ino), nil, func(key, _ []byte) bool {
		res.Occupied = string(key) != string(removed)
		return !res.Occupied
	})
	return res, err
}

// filePlace is where a FilePath leads.
type filePlace struct {
	top, dir *inode
	entry    dirent // zero if the name is free
}

// report includes the top directory, which a gateway needs for each request. While it
// changes the volume all the time, its cache accepts attributes only from results.
func (p filePlace) report(res *objstore.Result) {
	res.Dir, res.Dirs[0] = p.dir.Ino, p.dir.Attr
	if p.top != p.dir {
		res.Dirs[1] = p.top.Attr
	}
}

// findFile follows a path, and checks all of its assumptions.
func findFile(t *tx, p objstore.FilePath) (at filePlace, err error) {
	if len(p.Names) == 0 || t.id == objstore.RootVolume {
		return at, objstore.Invalid
	}
	if at.top, err = t.openDir(p.Top); err != nil {
		return at, err
	}
	if err = checkTop(t, p); err != nil {
		return at, err
	}
	dir := p.Top
	for i, name := range p.Names {
		if err = objstore.CheckName(name); err != nil {
			return at, err
		}
		if err = checkWithout(t, dir, p.Without); err != nil {
			return at, err
		}
		if at.entry, _, err = t.entry(dir, name); err != nil {
			return at, err
		}
		if i == len(p.Names)-1 {
			break
		}
		if !at.entry.isDir() {
			return at, objstore.NotFound
		}
		dir = at.entry.ino
	}
	if p.Dir != 0 && p.Dir != dir {
		return at, errAssumption
	}
	if at.dir, err = t.openDir(dir); err != nil || at.entry.ino == 0 {
		return at, err
	}
	return at, checkExisting(t, at.entry.ino, p)
}

// checkTop checks the assumptions Bucket and Absent.
func checkTop(t *tx, p objstore.FilePath) error {
	if p.Bucket != (objstore.BucketDigest{}) {
		record, err := xattrOrNil(t, p.Top, objstore.S3BucketAttr)
		if err != nil {
			return err
		}
		if objstore.DigestOfBucket(record) != p.Bucket {
			return errAssumption
		}
	}
	if len(p.Absent) == 0 {
		return nil
	}
	dir := p.Top
	for _, name := range p.Absent {
		e, found, err := t.entry(dir, name)
		if err != nil || !found {
			return err
		}
		dir = e.ino
	}
	return errAssumption
}

func checkWithout(t *tx, dir objstore.Ino, sets [][]string) error {
nextSet:
	for _, names := range sets {
		for _, name := range names {
			_, found, err := t.entry(dir, name)
			if err != nil {
				return err
			}
			if !found {
				continue nextSet
			}
		}
		return errAssumption
	}
	return nil
}

// uploadRecord has the fields of S3ObjectAttr that decide whether a file may lose its name.
// objects.Object defines them.
type uploadRecord struct {
	Size    uint64       `json:"size"`
	Mtime   int64        `json:"mtime"`
	Bucket  objstore.Ino `json:"bucket"`
	Foreign bool         `json:"foreign"`
	Mode    string       `json:"mode"`
	Hold    bool         `json:"hold"`
}

func checkExisting(t *tx, ino objstore.Ino, p objstore.FilePath) error {
	if p.Existing == objstore.NoFile {
		return objstore.Exist
	}
	in, err := t.child(ino)
	if err != nil {
		return err
	}
	if !in.IsRegular() || in.Nlink != 1 {
		return errAssumption
	}
	value, err := xattrOrNil(t, ino, objstore.S3ObjectAttr)
	if err != nil {
		return err
	}
	var r uploadRecord
	if value != nil && json.Unmarshal(value, &r) != nil {
		return errAssumption
	}
	locked := r.Hold || r.Mode != ""
	unmodified := r.Size == in.Size && r.Mtime == in.Mtime
	ownUpload := r.Bucket == p.Top && !r.Foreign && unmodified
	if locked || p.Existing != objstore.AnyFile && !ownUpload {
		return errAssumption
	}
	return nil
}

// IsBucketUpload takes a file's S3ObjectAttr and size, and reports whether it is a whole object that was uploaded
// into a bucket that is no mail domain. Tar sets the attribute before it writes the contents.
func IsBucketUpload(record []byte, size uint64) bool {
	var r uploadRecord
	return json.Unmarshal(record, &r) == nil && r.Bucket.IsVolumeRoot() && r.Bucket.Volume() != objstore.RootVolume && size >= r.Size
}

// isHeldUpload reports whether an S3 object under a hold has only one name. A mail server with
// an S3 back end may store a message under any key.
func isHeldUpload(t *tx, ino objstore.Ino) (bool, error) {
	if !t.held {
		return false, nil
	}
	in, err := t.child(ino)
	if err != nil || !in.IsRegular() || in.Nlink != 1 {
		return false, err
	}
	value, err := xattrOrNil(t, ino, objstore.S3ObjectAttr)
	if value == nil {
		return false, err
	}
	var r uploadRecord
	damaged := json.Unmarshal(value, &r) != nil
	return damaged || r.Bucket != 0, nil // the parts of an upload name no bucket
}

func xattrOrNil(t *tx, ino objstore.Ino, name string) ([]byte, error) {
	key := appendNameKey(t.scratch[:0], kXattr, ino, name)
	val, err := t.v.Get(key)
	if err != nil || val == nil {
		return nil, err
	}
	if len(val) == 0 || val[0] != recordV1 {
		return nil, corrupt(key, "bad extended attribute")
	}
	return val[1:], nil
}
