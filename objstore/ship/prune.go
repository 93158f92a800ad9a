package ship

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// deleteBatch is how many objects a prune deletes between checks of its lock.
	deleteBatch = 1000

	// trustedInterval is the longest interval between backups that is never taken for a jump of the clock.
	trustedInterval = time.Hour
)

func isBackupObject(name string) bool {
	return slices.ContainsFunc([]string{backupPrefix, partPrefix, bodyPrefix}, func(p string) bool { return strings.HasPrefix(name, p) })
}

// Pruned counts what Prune deleted.
type Pruned struct {
	Backups int   `json:"backups"`
	Bytes   int64 `json:"bytes"`
	// Held counts the expired backups that stay, because a wrong clock could explain their age.
	Held int `json:"held,omitempty"`
}

// expiredBackups counts the first backups that no time within the retention needs, and
// the further ones that only seem so. Times are in the order of writing.
//
// A clock that is ahead now, or was behind earlier, adds its error to one interval
// between backups. The longest interval since a backup therefore does not count as age.
func expiredBackups(times []time.Time, now time.Time, retention time.Duration) (expired, held int) {
	var longest time.Duration
	next, seeming := now, 0
	for i, t := range slices.Backward(times) {
		if interval := next.Sub(t); interval > trustedInterval {
			longest = max(longest, interval)
		}
		if now.Sub(t) >= retention {
			seeming = max(seeming, i)
		}
		if now.Sub(t.Add(longest)) >= retention {
			return i, seeming - i
		}
		next = t
	}
	return 0, seeming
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
		times, err := bs.inOrder(ctx, unused.times())
		if err != nil {
			return err
		}
		expired, held := expiredBackups(times, time.Now(), retention)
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
		p.Backups, p.Held = expired, held
		return nil
	})
	return p, err
}
