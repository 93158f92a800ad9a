package ship

import (
	"context"
	"errors"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

const (
	todoPrefix   = "todo/"
	sweepName    = todoPrefix + "sweep" // the location may have objects that no manifest leads to
	repairPrefix = todoPrefix + "repair-"

	maxRepairNames = 1 << 20 // in one request, to stay below maxObject
)

// todo is the work that earlier commands have left in a location.
type todo struct {
	sweep   bool
	repairs []string        // the names of the requests
	damaged map[string]bool // the objects that they list

	unreadable bool // a request is damaged, so any object may be
}

// RequestRepair makes the next backup a full one that uploads the given objects again.
// It needs no lock.
func (bs *Backups) RequestRepair(ctx context.Context, damaged []string) error {
	for {
		n := min(len(damaged), maxRepairNames)
		if err := bs.sealer.put(ctx, bs.store, repairPrefix+NewID(), []byte(strings.Join(damaged[:n], "\n"))); err != nil {
			return err
		}
		if damaged = damaged[n:]; len(damaged) == 0 {
			return nil
		}
	}
}

func (bs *Backups) readTodo(ctx context.Context) (*todo, error) {
	t := &todo{damaged: map[string]bool{}}
	err := eachBelow(ctx, bs.store, todoPrefix, func(o pool.Object) {
		if t.sweep = t.sweep || o.Name == sweepName; strings.HasPrefix(o.Name, repairPrefix) {
			t.repairs = append(t.repairs, o.Name)
		}
	})
	if err != nil {
		return nil, err
	}
	for _, request := range t.repairs {
		content, err := bs.object(ctx, request)
		if err != nil && !errors.Is(err, objstore.Corrupt) { // a damaged request still causes a full backup
			return nil, err
		}
		t.unreadable = t.unreadable || err != nil
		for name := range strings.FieldsSeq(string(content)) {
			t.damaged[name] = true
		}
	}
	return t, nil
}

// doneByBackup returns the objects to delete after a successful backup.
func (t *todo) doneByBackup() []string {
	if t.sweep {
		return t.repairs
	}
	return append([]string{sweepName}, t.repairs...)
}
