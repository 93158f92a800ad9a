package daemon

import (
	"crypto/rand"
	"os"
	"strings"

	"pillarbox/mon/member"
)

// continueHistory keeps the OSD's history if it cannot have lost chunks since its
// last start, and otherwise begins a new one. Other OSDs then check all chunks that
// they share with it. A killed process loses nothing, but a host that crashed may
// have a disk that ignored a flush, or may have been rolled back to a snapshot.
func continueHistory(conf *member.Conf, restored bool, bootID string) {
	hostCrashed := conf.Running != "" && (bootID == "" || bootID != conf.BootID)
	if conf.History == "" || restored || hostCrashed {
		conf.History = rand.Text()[:16]
	}
	if restored { // an unfinished start would announce the old history
		conf.Run = ""
	}
	conf.BootID = bootID
}

// bootID identifies the running kernel's boot. It is empty if that is unknown.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
