package restore

import (
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailserver/doveadm"
)

type dboxMessage struct {
	guid    string
	deleted bool // it is in the IMAP folder Trash
}

type dboxPlace struct {
	folder string
	dboxMessage
}

type messagePair struct{ old, live doveadm.Row }

// pairing has the old and live messages that stand for each other, and the rest.
type pairing struct {
	pairs     []messagePair
	old, live []doveadm.Row
}

// match pairs those of the rest that have the same place.
func (p *pairing) match(oldPlace, livePlace func(doveadm.Row) dboxPlace) {
	free, taken := map[dboxPlace][]int{}, map[int]bool{}
	for i, m := range p.live {
		free[livePlace(m)] = append(free[livePlace(m)], i)
	}
	var old, live []doveadm.Row
	for _, m := range p.old {
		if place := oldPlace(m); len(free[place]) > 0 {
			i := free[place][0]
			p.pairs, free[place], taken[i] = append(p.pairs, messagePair{m, p.live[i]}), free[place][1:], true
		} else {
			old = append(old, m)
		}
	}
	for i, m := range p.live {
		if !taken[i] {
			live = append(live, m)
		}
	}
	p.old, p.live = old, live
}

// compare returns the selected messages that the live account lacks, by folder. As with Maildir,
// each live copy in another folder stands for one message, unless the user has moved it to Trash.
func (d *dboxMerge) compare(old, live []doveadm.Row) (missing map[string][]doveadm.Row, present int) {
	target := d.names.Plain(d.Folder.Name())
	intoTrash := d.Rollback != nil || d.Folder.IsSet() && isTrashName(target)
	messageOf := func(m doveadm.Row) dboxMessage {
		return dboxMessage{m.IndexGUID(), !intoTrash && isTrashName(m.Folder)}
	}
	selected := func(m doveadm.Row) bool { return mountpoint.Within(d.pathOf(m.Folder), d.selected) }
	for _, m := range old {
		if selected(m) {
			present++
		}
	}
	byGUID := func(m doveadm.Row) dboxPlace { return dboxPlace{m.FolderGUID, messageOf(m)} }
	byName := func(m doveadm.Row) dboxPlace { return dboxPlace{m.Folder, messageOf(m)} }
	rest := pairing{old: old, live: live}
	rest.match(byGUID, byGUID)
	rest.match(byName, byName) // a restored folder has a new GUID
	if d.Folder.IsSet() {
		rest.match(func(m doveadm.Row) dboxPlace {
			m.Folder = target + "/" + m.Folder
			return byName(m)
		}, byName)
	}
	spare := map[dboxMessage]int{}
	for _, m := range rest.live {
		spare[messageOf(m)]++
	}
	missing = map[string][]doveadm.Row{}
	for _, m := range rest.old {
		switch alike, kept := messageOf(m), (dboxMessage{guid: m.IndexGUID()}); {
		case !selected(m):
		case spare[alike] > 0:
			spare[alike]--
		case spare[kept] > 0:
			spare[kept]--
		default:
			missing[m.Folder] = append(missing[m.Folder], m)
			if present--; spare[dboxMessage{kept.guid, true}] > 0 {
				d.seq.Note(merge.NoteCopyInTrash)
			}
		}
	}
	return missing, present
}
