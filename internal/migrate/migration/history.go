package migration

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/disk"
	"pillarbox/objstore"
)

// historyName does not end in .json, because every release takes such a file for the record of a switch.
const historyName = "history"

// storeAttr has a random ID of the destination. It tells a new store from one whose files were deleted.
const storeAttr = objstore.LocalAttrPrefix + "migration"

// history has the facts that earlier runs have seen, and that neither side shows any longer.
type history struct {
	Places []place `json:"places,omitempty"`

	// Copied has, by the hash of its path, the stamp that each file above the accounts had in the source
	// when the store last had it too. It applies to the directory whose storeAttr is Store.
	Copied map[string]string `json:"copied,omitempty"`
	Store  string            `json:"store,omitempty"`

	// Moving means that mail may have moved since the last call of Options.NeedsBackup.
	Moving bool `json:"moving,omitempty"`

	// SessionsEnded means that Dovecot's sessions have begun after the last run that moved mail or found an old path.
	SessionsEnded bool `json:"sessions_ended,omitempty"`

	changed bool
}

func (h *history) setSessionsEnded(ended bool) {
	h.changed = h.changed || ended != h.SessionsEnded
	h.SessionsEnded = ended
}

func readHistory(src string) (h history, _ error) {
	path := filepath.Join(recordsDir(src), historyName)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	} else if err != nil {
		return h, err
	}
	if err := json.Unmarshal(text, &h); err != nil {
		return h, fmt.Errorf("%s is damaged; check that Dovecot's former directories have moved, and remove the file: %w", path, err)
	}
	return h, nil
}

func (m *migration) saveHistory() error {
	if m.DryRun || !m.history.changed || m.records.checkMounts() != nil { // run reports a missing mount
		return nil
	}
	text, err := json.Marshal(m.history)
	if err != nil {
		return err
	}
	m.history.changed = false
	return disk.Replace(filepath.Join(m.records.dir, historyName), text)
}

func pathHash(rel string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(rel))) }

// wasCopied reports whether the store has had this version of a file above the accounts.
func (m *migration) wasCopied(rel string, from fs.FileInfo) (bool, error) {
	if m.Back || m.history.Copied[pathHash(rel)] != stamp(from) {
		return false, nil
	}
	id, err := readAttr(m.Dst, storeAttr)
	return m.history.Store == id, err
}

func (m *migration) recordCopy(rel string, from fs.FileInfo) error {
	if copied, err := m.wasCopied(rel, from); m.Back || copied || err != nil {
		return err
	}
	id, err := readAttr(m.Dst, storeAttr)
	if err != nil {
		return err
	} else if id == "" {
		id = rand.Text()
		if err := unix.Lsetxattr(m.Dst, storeAttr, []byte(id), 0); err != nil {
			return fmt.Errorf("mark %s as the destination: %w", m.Dst, err)
		}
	}
	h := &m.history
	if h.Store != id || h.Copied == nil {
		h.Store, h.Copied = id, map[string]string{}
	}
	h.Copied[pathHash(rel)], h.changed = stamp(from), true
	return nil
}
