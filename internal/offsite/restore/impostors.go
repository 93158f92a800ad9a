package restore

import (
	"cmp"
	"context"
	"slices"

	"pillarbox/internal/mailserver/doveadm"
)

// dropImpostors expunges each second copy of a message that has the UID or the cached size of another one. After the
// loss of an mdbox's map, Dovecot connects the old index entries to newer messages.
func (d *dboxMerge) dropImpostors(ctx context.Context, old, live []doveadm.Row, sizes map[string]int64) ([]doveadm.Row, error) {
	resized, err := d.withOtherSizes(ctx, live, sizes)
	if err != nil {
		return nil, err
	}
	earlier := map[doveadm.Row]string{}
	for _, m := range old {
		earlier[placeOf(m)] = m.GUID
	}
	wasAnother := func(m doveadm.Row) bool { return cmp.Or(earlier[placeOf(m)], m.GUID) != m.GUID || resized[placeOf(m)] }
	genuine, steps := guidsOf(slices.DeleteFunc(slices.Clone(live), wasAnother)), map[dboxStep][]doveadm.Row{}
	live = slices.DeleteFunc(live, func(m doveadm.Row) bool {
		impostor := wasAnother(m) && genuine[m.GUID]
		if step := (dboxStep{command: "expunge", folder: m.Folder}); impostor {
			steps[step] = append(steps[step], m)
		}
		return impostor
	})
	return live, d.runSteps(ctx, steps)
}

// withOtherSizes returns the places of the copies for which Dovecot shows a wrong size.
func (d *dboxMerge) withOtherSizes(ctx context.Context, live []doveadm.Row, sizes map[string]int64) (map[doveadm.Row]bool, error) {
	copies, byFolder, resized := map[string]int{}, map[string][]doveadm.Row{}, map[doveadm.Row]bool{}
	for _, m := range live {
		copies[m.GUID]++
	}
	for _, m := range live {
		if copies[m.GUID] > 1 && sizes[m.GUID] > 0 {
			byFolder[m.FolderGUID] = append(byFolder[m.FolderGUID], m)
		}
	}
	for _, messages := range byFolder {
		for batch := range slices.Chunk(messages, doveadm.MessagesPerImport) {
			rows, err := d.live.Run(ctx, "fetch", append([]string{"mailbox-guid uid guid size.virtual"}, doveadm.Query(batch)...)...)
			if err != nil {
				return nil, err
			}
			for _, m := range rows {
				shown, err := m.Size.Int64()
				resized[placeOf(m)] = err == nil && shown != sizes[m.GUID]
			}
		}
	}
	return resized, nil
}
