package trash

import "context"

// returnedElsewhere finds the expunged messages that another folder has again. A backup has returned
// them there, or the user has moved them since. A deleted folder returns whole.
func (r *restore) returnedElsewhere(ctx context.Context, t *tree, files []*file) (map[*file]bool, error) {
	if r.snapshot != nil || r.To.IsSet() {
		return nil, nil
	}
	expunged := map[string][]*file{}
	for _, f := range files {
		if place := placeOf(f.path()); f.isMessage() && f.path() != r.Path && !f.dir.removed() {
			expunged[place.name] = append(expunged[place.name], f)
		}
	}
	if len(expunged) == 0 {
		return nil, nil
	}
	live := newLiveMessages(func(place placedName) bool { return expunged[place.name] != nil })
	if err := live.list(ctx, t.top.path); err != nil {
		return nil, err
	}
	returned := map[*file]bool{}
	for _, copies := range expunged {
		for _, f := range copies {
			elsewhere := func(folder string) bool { return folder != f.folder().path && !isTrashFolder(t.top.path, folder) }
			if returned[f] = live.take(f, elsewhere) != ""; returned[f] {
				r.note(noteMoved)
			}
		}
	}
	return returned, nil
}
