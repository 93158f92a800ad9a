package osdrpc

import (
	"pillarbox/objstore"
	"pillarbox/osd/osdrpc/osdv1"
)

func putFileToWire(c objstore.PutFile) *osdv1.PutFile {
	return &osdv1.PutFile{
		Path: filePathToWire(c.Path), Ino: uint64(c.Ino), Mode: c.Mode, SetOwner: c.SetOwner, Uid: c.Uid, Gid: c.Gid,
		Mtime: c.Mtime, Body: extentsToWire(c.Body), Record: c.Record, Filled: c.Filled,
	}
}

func (d *decoder) putFile(m *osdv1.PutFile) objstore.PutFile {
	return objstore.PutFile{
		Path: d.filePath(m.GetPath()), Ino: objstore.Ino(m.GetIno()), Mode: m.GetMode(), SetOwner: m.GetSetOwner(), Uid: m.GetUid(), Gid: m.GetGid(),
		Mtime: m.GetMtime(), Body: d.extents(m.GetBody()), Record: d.value(m.GetRecord()), Filled: m.GetFilled(),
	}
}

func filePathToWire(p objstore.FilePath) *osdv1.FilePath {
	m := &osdv1.FilePath{
		Top: uint64(p.Top), Names: namesToWire(p.Names), Dir: uint64(p.Dir), Bucket: p.Bucket[:],
		Absent: namesToWire(p.Absent), Existing: uint32(p.Existing),
	}
	for _, set := range p.Without {
		m.Without = append(m.Without, namesToWire(set))
	}
	return m
}

func (d *decoder) filePath(m *osdv1.FilePath) objstore.FilePath {
	p := objstore.FilePath{
		Top: objstore.Ino(m.GetTop()), Names: d.names(m.GetNames()), Dir: objstore.Ino(m.GetDir()), Absent: d.names(m.GetAbsent()),
		Without: bounded(d, "sets of names", m.GetWithout(), objstore.MaxPathWithout, d.names), Existing: objstore.Existing(m.GetExisting()),
	}
	switch {
	case len(p.Names) == 0:
		d.fail(objstore.Invalid, "a path without a name")
	case len(m.GetBucket()) != len(p.Bucket):
		d.fail(objstore.Invalid, "a digest of %d bytes", len(m.GetBucket()))
	case m.GetExisting() > uint32(objstore.AnyFile):
		d.fail(objstore.Unsupported, "an assumption of kind %d", m.GetExisting())
	}
	copy(p.Bucket[:], m.GetBucket())
	return p
}

func namesToWire(names []string) *osdv1.Names {
	m := &osdv1.Names{Names: make([][]byte, len(names))}
	for i, name := range names {
		m.Names[i] = []byte(name)
	}
	return m
}

func (d *decoder) names(m *osdv1.Names) []string {
	return bounded(d, "names", m.GetNames(), objstore.MaxPathNames, d.name)
}
