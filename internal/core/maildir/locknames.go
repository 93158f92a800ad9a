package maildir

import (
	"regexp"
	"strings"
)

var (
	eximPost          = regexp.MustCompile(`\.lock\..+\.[0-9a-f]{8}\.[0-9a-f]{8}$`)
	procmailTemporary = regexp.MustCompile(`^_[\w-]+[.,+%][\w-]{6}\.`) // process, time and host
)

// A mount stores a mark in the device number of a regular file that may become a lock. The mark
// says that the mount tracks the lock's owner.
const (
	markKnownName = 1 // a lock while its name satisfies IsLockName
	MarkMbox      = 2 // a lock while its name ends in .lock
)

// LockMark returns the mark for a new file, or 0. Besides locks it covers the temporary files
// that Dovecot, Courier and Exim link to a lock's name.
func LockMark(name string) uint32 {
	switch {
	case IsLockName(name), strings.HasPrefix(strings.TrimPrefix(name, "."), "temp."), strings.Contains(name, "_courierlock"):
		return markKnownName
	case strings.Contains(name, ".lock.") && eximPost.MatchString(name):
		return MarkMbox
	}
	return 0
}

// LockDecisionByte is the byte of a directory that a client locks to remove or confirm a lock file.
const LockDecisionByte = 1<<62 + 1

// IsMarkedLock reports whether a regular file with this name and mark is a lock.
func IsMarkedLock(name string, mark uint32) bool {
	return mark == markKnownName && IsLockName(name) || mark == MarkMbox && strings.HasSuffix(name, LockSuffix)
}

// IsProcmailTemporary reports whether procmail or lockfile(1) may link a new file to a lock's name.
func IsProcmailTemporary(name string, mode uint32) bool {
	return mode&0o333 == 0 && !strings.HasSuffix(name, LockSuffix) && procmailTemporary.MatchString(name)
}

// ProtectedBy lists the files that a mail server changes only under a lock. They are in the lock's
// directory, or in its parent.
func ProtectedBy(lock string) (names []string, inParent bool) {
	switch target, ok := strings.CutSuffix(lock, LockSuffix); {
	case lock == UIDListLock:
		return []string{UIDListFile, UIDListFile + ".tmp", KeywordsFile, KeywordsFile + LockSuffix}, false
	case lock == CourierLock:
		return []string{CourierUIDList}, true
	case ok && target != "" && target != QuotaFile: // deliveries append to that file without the lock
		return []string{target}, false
	}
	return nil, false
}

// maxOwnerSize is enough for a process ID and a host name.
const maxOwnerSize = 512

// FitsLock reports whether a lock of this name can have this size. Dovecot writes a file's next
// version into its lock. The other locks contain at most their owner.
func FitsLock(name string, size uint64) bool {
	return size <= maxOwnerSize || name != CourierLock && IsLockName(name)
}
