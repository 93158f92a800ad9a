package trash

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
)

// Dovecot's UID list keeps expunged messages for a while. If several return under their old UIDs,
// Dovecot shows one and stops looking. A restored message therefore needs a new UID, unless it
// returns together with its folder.

const (
	maxUIDList = 1 << 30
	// removalTime is how long before its directory a file may have gone in the same removal.
	removalTime = time.Minute
)

func exists(dir, name string) bool {
	_, _, err := lstat(filepath.Join(dir, name))
	return err == nil
}

// withNewUIDs adds the jobs' messages to their folder's UID list, and calls copyAll before Dovecot
// can miss them.
func (r *restore) withNewUIDs(ctx context.Context, folder string, jobs []*job, copyAll func()) error {
	var names []string
	unopened := r.made[folder] && !exists(folder, indexLog)
	for _, j := range jobs {
		if !unopened || time.Duration(j.file.dir.deleted-j.Deleted) > removalTime {
			names = append(names, j.name)
		}
	}
	if folder == "" || len(names) == 0 || !exists(folder, maildir.UIDListFile) {
		copyAll()
		return nil
	}
	slices.Sort(names)
	return r.inDir(folder, func(dir *os.File) error {
		return maildir.WithLock(ctx, dir, maildir.UIDListLock, func() error {
			err := appendTo(dir, maildir.UIDListFile, maxUIDList, func(list string) string { return maildir.NewUIDs(list, names) })
			if err == nil {
				copyAll()
			}
			return err
		})
	})
}

// appendTo extends a file, if it exists, by text that depends on its first limit bytes.
func appendTo(dir *os.File, name string, limit int64, more func(old string) string) error {
	f, err := openAt(dir, name, unix.O_RDWR|unix.O_APPEND, 0)
	if errors.Is(err, unix.ENOENT) {
		return nil
	} else if err != nil {
		return err
	}
	old, err := io.ReadAll(io.NewSectionReader(f, 0, limit)) // fails for a FIFO
	if err == nil {
		_, err = f.WriteString(more(string(old)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

var (
	deliveryName = regexp.MustCompile(`^\d{9,}\.[^,]*`)
	restoreMark  = regexp.MustCompile(`_restored\d+`)
)

// hasHiddenUID reports whether a UID list outside a message's folder may still name it, as with
// Dovecot's CONTROL option. Only a new name then gives it a new UID.
func hasHiddenUID(f *file) bool {
	folder := f.dir.parent.path
	indexed := strings.Contains(f.Name, ",W=") || filepath.Base(f.dir.path) == "cur" && (wasDelivered(f) || exists(folder, indexLog))
	return indexed && !f.dir.removed() && !exists(folder, maildir.UIDListFile) && !exists(folder, courierUIDs)
}

// wasDelivered reports whether a file's name begins with the time at which it was written, as
// delivery agents name messages. A tree that no mail server uses keeps its names.
func wasDelivered(f *file) bool {
	prefix, _, _ := strings.Cut(f.Name, ".")
	seconds, err := strconv.ParseInt(prefix, 10, 64)
	return err == nil && time.Unix(seconds, 0).Sub(time.Unix(0, f.Attr.Mtime)).Abs() < time.Hour
}

// markedName returns another unique name for a message, with the same sizes in it.
func markedName(unique string, f *file) string {
	return deliveryName.ReplaceAllString(unmarkedName(unique), fmt.Sprint("${0}_restored", f.Ino.Local()))
}

func unmarkedName(unique string) string { return restoreMark.ReplaceAllString(unique, "") }
