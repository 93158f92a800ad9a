package migration

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailimport"
)

// adoptsOwner reports whether the destination needs the source's owner and mode, and has no other users.
func (m *migration) adoptsOwner() bool {
	var st unix.Stat_t
	if m.Back || len(m.only) > 0 || unix.Stat(m.target, &st) != nil || st.Uid != 0 || mailimport.OwnerMisfit(m.source, m.target) == "" {
		return false
	}
	entries, err := os.ReadDir(m.target)
	return err == nil && len(entries) == 0
}

func (m *migration) adoptOwner(context.Context) error {
	if !m.adoptsOwner() {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Stat(m.source, &st); err != nil {
		return &os.PathError{Op: "stat", Path: m.source, Err: err}
	}
	return errors.Join(os.Chown(m.target, int(st.Uid), int(st.Gid)), unix.Chmod(m.target, st.Mode&0o7777))
}

func (m *migration) checkOwner(rel string) {
	if m.to(rel) == m.Store.Point && (m.Back || len(m.only) > 0 && isSearchable(m.Store.Point)) { // no account is created there yet
		return
	}
	if rel == "." && m.Back && len(m.only) > 0 && isSearchable(m.target) { // such as /home
		return
	}
	if rel == "." && m.adoptsOwner() {
		m.notice(m.target + " gets the owner and mode of " + m.source)
	} else if reason := mailimport.OwnerMisfit(m.from(rel), m.to(rel)); reason != "" {
		m.list(&m.report.Obstacles, m.to(rel)+": "+reason)
	}
}

func isSearchable(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && info.Mode()&0o001 != 0
}
