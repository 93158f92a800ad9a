package mailimport

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/transform"

	"pillarbox/internal/core/maildir"
)

const (
	// ManifestFile has the Manifest of an account in an export.
	ManifestFile = "EXPORT.json"
	// ScriptsDir has the Sieve scripts of an account in an export.
	ScriptsDir = "Sieve.scripts"
)

// Manifest has the facts about an exported account that its files cannot hold.
type Manifest struct {
	Folders      map[string][]string `json:"folders"` // the levels of each folder's name, by the path of its mbox
	ActiveScript string              `json:"active_script,omitempty"`
}

// IsNoFolderName reports whether an import would not take a file of this name for a folder.
func IsNoFolderName(name string) bool {
	return isServerFile(name) || isClutter(name) || isMboxIndex(name) || otherFile.MatchString(name)
}

// nameExported gives the folders of an export the names that their files could not have.
func (w *walker) nameExported(folders []folder) {
	manifests := map[string]*Manifest{}
	for i, f := range folders {
		top := filepath.Dir(f.src)
		for strings.HasSuffix(top, ".sbd") {
			top = filepath.Dir(top)
		}
		if manifests[top] == nil {
			manifests[top] = &Manifest{}
			if err := manifests[top].read(filepath.Join(top, ManifestFile)); err != nil {
				w.fail(err)
			}
		}
		file, _ := filepath.Rel(top, f.src) // it lies below
		folders[i].levels = manifests[top].levelsOf(file, f.levels)
	}
}

// read leaves the manifest empty if there is none.
func (m *Manifest) read(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
		return nil
	}
	text, err := os.ReadFile(path)
	if err == nil {
		text, _, err = transform.Bytes(textDecoder(), text)
	}
	if err == nil {
		err = json.Unmarshal(text, m)
	}
	if err != nil {
		return fmt.Errorf("read the folders' names in %s: %w; to name them after their files, remove it", path, err)
	}
	return nil
}

// levelsOf replaces the last of the levels that a file's path has given. It keeps one whose true name no directory could have.
func (m *Manifest) levelsOf(file string, levels []string) []string {
	names := m.Folders[file]
	if len(names) != strings.Count(file, "/")+1 || len(names) > len(levels) {
		return levels
	}
	levels = slices.Clone(levels)
	for i, name := range names {
		if name == "" || strings.ContainsFunc(name, func(r rune) bool { return r == '/' || unicode.IsControl(r) }) {
			continue
		}
		if _, ambiguous := maildir.DecodeName(name); ambiguous { // it would be taken for modified UTF-7
			name = maildir.EncodeName(name)
		}
		levels[len(levels)-len(names)+i] = name
	}
	return levels
}
