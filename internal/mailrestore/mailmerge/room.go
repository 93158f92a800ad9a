package mailmerge

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// AmountOf returns how much a copy of a file counts against quotas.
func AmountOf(a objstore.Attr) quota.Amount {
	if a.IsDir() {
		return quota.Amount{Files: 1}
	}
	return quota.Amount{Bytes: a.Blocks * 512, Files: 1}
}

// usable returns the part of a quota that a restore may fill. New mail bounces at the limit, so
// 5% of the quota stay free, or half of the free space if that is less.
func usable(limit, used uint64) uint64 {
	free := limit - min(used, limit)
	return free - min(limit/20, free/2)
}

// CheckRoom fails unless an amount fits into the named quota and leaves space for new mail.
func CheckRoom(name string, u quota.Usage, need quota.Amount) error {
	const text = "the restore needs %v, but %s can take only %v and still accept new mail; raise the quota, or restore less"
	if room := usable(u.Limit.Bytes, u.Used.Bytes); u.Limit.Bytes != 0 && need.Bytes > room {
		return fmt.Errorf(text, humanize.IBytes(need.Bytes), name, humanize.IBytes(room))
	}
	if room := usable(u.Limit.Files, u.Used.Files); u.Limit.Files != 0 && need.Files > room {
		return fmt.Errorf(text, fmt.Sprint(need.Files, " files"), name, room)
	}
	return nil
}

// CheckSpace is CheckRoom for the store's disks. A full store defers the mail of all users.
func CheckSpace(s objstore.StatFS, need quota.Amount) error {
	if room := usable(s.Total, s.Total-min(s.Avail, s.Total)); need.Bytes > room {
		return fmt.Errorf("the restore needs %s, but the store's disks can take only %s and still accept new mail; add space, or restore less",
			humanize.IBytes(need.Bytes), humanize.IBytes(room))
	}
	return nil
}
