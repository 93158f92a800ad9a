package direct

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"pillarbox/cachefs"
	"pillarbox/internal/core/filecopy"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
	"pillarbox/objstore/lostgroup"
	"pillarbox/objstore/quota"
)

// Source implements mailmerge.Source.
type Source struct {
	FS *cachefs.FS

	// Fetch makes the large bodies of some files readable. It is nil if they all are.
	Fetch func(context.Context, []objstore.Ino) error

	// OmitsRecords keeps CopyXattrs from copying the metadata, tags and versions of S3 and Swift. Other file systems may have no room for them.
	OmitsRecords bool
}

// Prefetch implements mailmerge.Source.
func (s Source) Prefetch(ctx context.Context, files []objstore.Ino) error {
	if s.Fetch == nil {
		return nil
	}
	return s.Fetch(ctx, files)
}

// Read implements mailmerge.Source.
func (s Source) Read(ctx context.Context, ino objstore.Ino, off, length uint64) ([]byte, error) {
	a, err := s.FS.GetAttr(ctx, ino)
	if err != nil {
		return nil, err
	}
	if a.Mode&objstore.ModeType == objstore.ModeSymlink {
		target, err := s.FS.Readlink(ctx, ino)
		return []byte(target), err
	}
	data, n := make([]byte, min(length, objstore.ChunkSize)), 0
	h, err := s.FS.Open(ctx, ino)
	if err == nil {
		defer h.Release()
		n, err = h.Read(ctx, data, off)
	}
	if mailmerge.IsDamaged(err) || errors.Is(err, objstore.Invalid) { // Invalid: its chunk is too short
		return nil, fmt.Errorf("%w: %w", mailmerge.ErrDamaged, err)
	}
	return data[:n], err
}

// NextData implements mailmerge.Source.
func (s Source) NextData(ctx context.Context, ino objstore.Ino, off uint64) (start, length uint64, err error) {
	h, err := s.FS.Open(ctx, ino)
	if err != nil {
		return 0, 0, err
	}
	defer h.Release()
	return filecopy.Opened{File: h}.NextData(ctx, ino, off)
}

// CopyXattrs leaves out the attributes that belong to the store.
func (s Source) CopyXattrs(ctx context.Context, from objstore.Ino, to mailmerge.Inode) error {
	names, err := s.FS.ListXattr(ctx, from)
	for _, name := range names {
		if !s.copies(name) {
			continue
		}
		value, err := s.FS.GetXattr(ctx, from, name)
		if err == nil {
			err = to.SetXattr(ctx, name, value)
		}
		if err != nil {
			return fmt.Errorf("extended attribute %q: %w", name, err)
		}
	}
	return err
}

func (s Source) copies(attr string) bool {
	if objstore.IsGatewayAttr(attr) {
		return !s.OmitsRecords
	}
	return !strings.HasPrefix(strings.TrimPrefix(attr, "trusted."), "pillarbox.")
}

// Encrypted implements mailmerge.Source.
func (s Source) Encrypted(ctx context.Context, vol objstore.VolumeID) (bool, error) {
	return s.FS.Encrypted(ctx, vol)
}

// BucketOwner implements mailmerge.Source.
func (s Source) BucketOwner(ctx context.Context, vol objstore.VolumeID) (string, error) {
	value, err := s.FS.GetXattr(ctx, objstore.VolumeRoot(vol), objstore.S3BucketAttr)
	if errors.Is(err, objstore.NoAttr) {
		return "", nil
	}
	var record struct {
		Owner string `json:"owner"`
	}
	if err == nil {
		err = json.Unmarshal(value, &record)
	}
	if err != nil {
		return "", fmt.Errorf("read the owner of bucket %d: %w", vol, err)
	}
	return record.Owner, nil
}

// Quota returns the limit that is set on an account or a domain, or zero.
func (s Source) Quota(ctx context.Context, dir objstore.Ino) (quota.Amount, error) {
	value, err := s.FS.GetXattr(ctx, dir, quota.Attr)
	if errors.Is(err, objstore.NoAttr) {
		return quota.Amount{}, nil
	} else if err != nil {
		return quota.Amount{}, fmt.Errorf("read the earlier quota: %w", err)
	}
	return quota.Decode(value)
}

// Changes reads the attributes that record them. A damaged value counts as a loss at any time.
func (s Source) Changes(ctx context.Context, a objstore.Attr) (c mailmerge.Changes, err error) {
	read := func(name string, take func(value []byte)) {
		value, failure := s.FS.GetXattr(ctx, a.Ino, name)
		if failure == nil {
			take(value)
		} else if !errors.Is(failure, objstore.NoAttr) {
			err = cmp.Or(err, failure)
		}
	}
	if a.Ino.IsVolumeRoot() {
		read(objstore.TrashPurgedAttr, func(value []byte) { c.Purged = purgedOf(value) })
		read(objstore.MovedInAttr, func(value []byte) { c.MovedIn = moveOf(value) })
		read(objstore.MovedOutAttr, func(value []byte) { c.MovedOut = moveOf(value) })
	}
	if a.IsDir() {
		return c, err
	}
	if a.HasXattr {
		read(objstore.FirstNameAttr, func(value []byte) { c.FirstName = string(value) })
	}
	read(objstore.OverwriteAttr, func(value []byte) { c.Overwrite = overwriteOf(value) })
	return c, err
}

func purgedOf(value []byte) int64 {
	purged, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return purged
}

func moveOf(value []byte) objstore.Move {
	move, err := objstore.DecodeMove(value)
	if err != nil {
		move.Time = math.MaxInt64
	}
	return move
}

func overwriteOf(value []byte) *objstore.Overwrite {
	o, err := objstore.DecodeOverwrite(value)
	if err != nil {
		o.Copy = objstore.TrashID{Deleted: math.MaxInt64}
	}
	return &o
}

// Owner reads the identity of an account. The map is that of the same store.
func (s Source) Owner(ctx context.Context, cm *objstore.Map, path string, top objstore.Attr) (mailmerge.Owner, error) {
	former, err := s.FS.GetXattr(ctx, top.Ino, mailmerge.FormerAttr)
	if errors.Is(err, objstore.NoAttr) || objstore.Gone(err) {
		err = nil
	}
	o := mailmerge.OwnerOf(path, top, former)
	o.Store, o.Losses = cm.FSID, lostgroup.OfVolume(cm, top.Ino.Volume()).Count
	return o, err
}
