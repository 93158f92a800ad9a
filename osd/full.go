package osd

import (
	"cmp"
	"context"
	"errors"

	"pillarbox/objstore"
	"pillarbox/objstore/volume"
	"pillarbox/osd/internal/reserve"
)

// roomToGrow is nil while the OSD may take what makes it grow. One host's store
// goes by the reserve alone, and by what waits to be shipped.
func (o *OSD) roomToGrow() error { return o.roomGiven(o.eng.DiskRoom()) }

// roomGiven is roomToGrow with an earlier result of DiskRoom.
func (o *OSD) roomGiven(disk error) error {
	if o.opt.Grow != nil {
		if err := o.opt.Grow(); err != nil {
			return err
		}
	}
	return cmp.Or(disk, o.eng.DatabaseRoom())
}

// makeRoom is roomToGrow for who would be refused: what was freed, and has its room
// until the next flush, gives it back before. Then the trash gives way.
func (o *OSD) makeRoom() error {
	if err := o.roomToGrow(); !errors.Is(err, objstore.NoSpace) {
		return err
	}
	if err := o.reclaim(); err != nil {
		return err
	}
	return o.evictForRoom()
}

// makeRoomFor is makeRoom, except that a full store still takes what a mail server needs to open
// a mailbox and to expunge mail.
func (o *OSD) makeRoomFor(ctx context.Context, pg uint32, c objstore.Change) error {
	full := o.makeRoom()
	if !errors.Is(full, objstore.NoSpace) || !o.eng.HasSpareReserve() {
		return full
	}
	admitted, err := view(o, pg, func(v volume.View) (bool, error) { return reserve.Admits(ctx, v, c) })
	if admitted || err != nil {
		return err
	}
	return full
}

// reclaim returns the space of freed chunks to the disk.
func (o *OSD) reclaim() error {
	if !o.opt.Follows { // else nothing is freed here
		o.reaper.Drain(o.life)
	}
	return o.eng.Reclaim(o.life)
}

// Space is the disk's size and what the store may still use of it.
func (o *OSD) Space(context.Context) (objstore.Disk, error) {
	files := o.ledInodes()
	d, err := o.eng.Disk()
	d.Files = files
	return d, err
}

// DatabaseSpace is Space for the separate database device. It is zero if there is none.
func (o *OSD) DatabaseSpace() (objstore.Disk, error) { return o.eng.DatabaseDisk() }
