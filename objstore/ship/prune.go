package ship

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// deleteBatch is how many objects a prune deletes between checks of its lock.
const deleteBatch = 1000

func isBackupObject(name string) bool {
	return slices.ContainsFunc([]string{backupPrefix, partPrefix, bodyPrefix}, func(p string) bool { return strings.HasPrefix(name, p) })
}

// Pruned counts what Prune deleted.
type Pruned struct {
	Backups int   `json:"backups"`
	Bytes   int64 `json:"bytes"`
}

// Prune deletes the backups that no time within the retention needs, and the
// objects of interrupted backups. The newest backup always stays. For writer, see
// BackupOptions.
func (bs *Backups) Prune(ctx context.Context, retention time.Duration, writer string) (p Pruned, err error) {
	err = withLock(ctx, bs.store, writer, func(l *lock) error {
		unused, err := listObjects(ctx, bs.store)
		if err != nil {
			return err
		}
		times := unused.times()
		expired := max(latest(times, time.Now().Add(-retention)), 0)
		for _, t := range times[expired:] {
			b, err := bs.Get(ctx, t)
			var names []string
			if err == nil {
				names, err = bs.names(ctx, b)
			}
			if err != nil {
				return fmt.Errorf("nothing was pruned, because backup %s is unreadable: %w", backupName(t), err)
			}
			for _, name := range append(names, backupName(t)) {
				delete(unused, name)
			}
		}
		var manifests, rest []string
		for name, size := range unused {
			switch {
			case !isBackupObject(name):
				continue
			case strings.HasPrefix(name, backupPrefix):
				manifests = append(manifests, name)
			default:
				rest = append(rest, name)
			}
			p.Bytes += size
		}
		// Manifests go first, so that an interruption leaves no incomplete backup.
		for _, names := range slices.AppendSeq([][]string{manifests}, slices.Chunk(rest, deleteBatch)) {
			if err := l.check(); err != nil {
				return err
			}
			if err := bs.store.Delete(ctx, names); err != nil {
				return fmt.Errorf("delete expired objects: %w", err)
			}
		}
		p.Backups = expired
		return nil
	})
	return p, err
}
