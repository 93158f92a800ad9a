package dovecot

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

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
	const name, parent, start = 1, 3, 21 // fields of /proc/PID/stat
	const tick = 10 * time.Millisecond
	master, err := os.ReadFile(filepath.Join(filepath.Dir(s.socket), "master.pid"))
	if err != nil {
		return time.Time{}, err
	}
	var newest time.Duration
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is well-formed
	for _, file := range files {
		text, _ := os.ReadFile(file) // the process may have ended
		if f := strings.Fields(string(text)); len(f) > start && f[name] == "(config)" && f[parent] == strings.TrimSpace(string(master)) {
			ticks, err := strconv.ParseInt(f[start], 10, 64)
			if err != nil {
				return time.Time{}, err
			}
			newest = max(newest, time.Duration(ticks+1)*tick)
		}
	}
	var uptime unix.Timespec
	err = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime)
	return time.Now().Add(newest - time.Duration(uptime.Nano())), err
}
