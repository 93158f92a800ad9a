package postfix

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/host/program"
)

// reloadTime is how long a delivery agent may outlive 'postfix reload'.
const reloadTime = 2 * time.Second

// EditedFile returns main.cf if it has changed since a running process of virtual(8) or local(8) read it, or "".
// Each process reads the file when it starts, and a reload ends them.
func (p Settings) EditedFile() (string, error) {
	if p == nil {
		return "", nil
	}
	for end := time.Now().Add(reloadTime); ; time.Sleep(reloadTime / 10) {
		edited, err := p.editedNow()
		if edited == "" || time.Now().After(end) {
			return edited, err
		}
	}
}

// editedNow goes by the ctime, because a prepared file keeps its mtime when it is moved into place.
func (p Settings) editedNow() (string, error) {
	queue, err := filepath.EvalSymlinks(p["queue_directory"])
	if err != nil {
		return "", err
	}
	agents, err := program.Processes("virtual", "local")
	if err != nil {
		return "", err
	}
	file := p["config_directory"] + "/main.cf"
	for _, agent := range agents {
		if dir, _ := agent.Cwd(); dir != queue { // it has ended, or belongs to another instance
			continue
		}
		var st unix.Stat_t
		if err := unix.Stat(file, &st); err != nil {
			return "", &os.PathError{Op: "stat", Path: file, Err: err}
		}
		if time.Unix(st.Ctim.Unix()).After(agent.Started) {
			return file, nil
		}
	}
	return "", nil
}
