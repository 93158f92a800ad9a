package trash

import "context"

// returnedElsewhere finds the messages from the IMAP folder Trash that another folder has again.
// A backup returns them to the folder that they were deleted from.
func (r *restore) returnedElsewhere(ctx context.Context, t *tree, files []*file) (map[*file]bool, error) {
	if r.snapshot != nil || r.To.IsSet() {
		return nil, nil
	}
	elsewhere := func(folder string) bool { return !isTrashFolder(t.top.path, folder) }
	emptied := map[string][]*file{}
	for _, f := range files {
		if place := placeOf(f.path()); f.isMessage() && f.path() != r.Path && !elsewhere(place.folder) {
			emptied[place.name] = append(emptied[place.name], f)
		}
	}
	if len(emptied) == 0 {
		return nil, nil
	}
	live := newLiveMessages(func(place placedName) bool { return emptied[place.name] != nil })
	if err := live.list(ctx, t.top.path); err != nil {
		return nil, err
	}
	returned := map[*file]bool{}
	for _, copies := range emptied {
		for _, f := range copies {
			if returned[f] = live.take(f, elsewhere) != ""; returned[f] {
				r.note(noteMoved)
			}
		}
	}
	return returned, nil
}
