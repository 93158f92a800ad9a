package dovecot

import (
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/program"
)

// EditedFile is Server.EditedFile.
func (s *Instance) EditedFile() (string, error) {
	master, err := s.Master()
	if err != nil {
		return "", err
	}
	return master.EditedFile()
}

// reloadTime is how long a server may take to replace its config process after 'doveadm reload' has returned.
const reloadTime = 2 * time.Second

// EditedFile returns a settings file or directory that has changed since the server read it, or "". The server must have Settings.
func (s *Server) EditedFile() (string, error) {
	for end := time.Now().Add(reloadTime); ; time.Sleep(reloadTime / 10) {
		edited, err := s.editedNow()
		if edited == "" || time.Now().After(end) {
			return edited, err
		}
		if conn, err := net.Dial("unix", s.proc("cwd/config")); err == nil { // Dovecot 2.3 starts the process on demand
			_ = conn.Close() // nothing was written
		}
	}
}

// editedNow goes by the ctime, because a prepared file keeps its mtime when it is moved into place.
func (s *Server) editedNow() (string, error) {
	loaded, err := s.loadTime()
	if err != nil {
		return "", err
	}
	for _, path := range slices.Concat(s.Settings.settingsFiles()) {
		var st unix.Stat_t
		if err := unix.Stat(path, &st); err != nil {
			return "", &os.PathError{Op: "stat", Path: path, Err: err}
		}
		if time.Unix(st.Ctim.Unix()).After(loaded) {
			return path, nil
		}
	}
	return "", nil
}

// loadTime returns the start of the newest config process. It reads the files, and a reload replaces it.
// Without such a process, the result is the zero time.
func (s *Server) loadTime() (time.Time, error) {
	processes, err := program.Processes("config")
	var newest time.Time
	for _, p := range processes {
		if p.Parent == s.PID && p.Started.After(newest) {
			newest = p.Started
		}
	}
	return newest, err
}
