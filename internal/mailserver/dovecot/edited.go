package dovecot

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// EditedFile returns a file in the configuration directory that has changed since the server read its settings, or "".
func (s *Instance) EditedFile() (edited string, _ error) {
	loaded, err := s.loadTime()
	if err != nil {
		return "", err
	}
	err = filepath.WalkDir(filepath.Dir(s.File)+"/", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(strings.TrimSuffix(path, ".ext"), ".conf") {
			return err
		}
		info, err := os.Stat(path)
		if err == nil && info.ModTime().After(loaded) {
			edited = path
		}
		return err
	})
	return edited, err
}

// loadTime returns the start of the newest config process. It reads the files, and a reload replaces it.
// Without such a process, the result is the time of the boot.
func (s *Instance) loadTime() (time.Time, error) {
	const tick = 10 * time.Millisecond
	master, err := s.Master()
	if err != nil {
		return time.Time{}, err
	}
	all, err := procfs.AllProcs()
	if err != nil {
		return time.Time{}, err
	}
	var newest time.Duration
	for _, p := range all {
		if stat, ended := p.Stat(); ended == nil && stat.Comm == "config" && stat.PPID == master.PID {
			newest = max(newest, time.Duration(stat.Starttime+1)*tick)
		}
	}
	var uptime unix.Timespec
	err = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime)
	return time.Now().Add(newest - time.Duration(uptime.Nano())), err
}
