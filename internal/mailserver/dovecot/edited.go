package dovecot

import (
	"os"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// EditedFile is Server.EditedFile.
func (s *Instance) EditedFile() (string, error) {
	master, err := s.Master()
	if err != nil {
		return "", err
	}
	return master.EditedFile()
}

// EditedFile returns a settings file that has changed since the server read it, or "". The server must have Settings.
func (s *Server) EditedFile() (string, error) {
	loaded, err := s.loadTime()
	if err != nil {
		return "", err
	}
	for _, path := range s.Settings.settingsFiles() {
		info, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if info.ModTime().After(loaded) {
			return path, nil
		}
	}
	return "", nil
}

// loadTime returns the start of the newest config process. It reads the files, and a reload replaces it.
// Without such a process, the result is the time of the boot.
func (s *Server) loadTime() (time.Time, error) {
	const tick = 10 * time.Millisecond
	all, err := procfs.AllProcs()
	if err != nil {
		return time.Time{}, err
	}
	var newest time.Duration
	for _, p := range all {
		if stat, ended := p.Stat(); ended == nil && stat.Comm == "config" && stat.PPID == s.PID {
			newest = max(newest, time.Duration(stat.Starttime+1)*tick)
		}
	}
	var uptime unix.Timespec
	err = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime)
	return time.Now().Add(newest - time.Duration(uptime.Nano())), err
}
