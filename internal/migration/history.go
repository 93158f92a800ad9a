package migration

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pillarbox/internal/core/disk"
)

// historyName does not end in .json, because every release takes such a file for the record of a switch.
const historyName = "history"

// history has the facts that earlier runs have seen, and that neither side shows any longer.
type history struct {
	Places []place `json:"places,omitempty"`

	changed bool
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
