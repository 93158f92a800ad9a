package migration

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/objstore/fault"
)

// selection is Options.Only. The zero value selects everything.
type selection struct {
	only  map[string]bool
	above map[string]bool // the directories that lead to them
}

func (s selection) selects(rel string) bool {
	if len(s.only) == 0 || s.above[rel] {
		return true
	}
	for ; rel != "."; rel = filepath.Dir(rel) {
		if s.only[rel] {
			return true
		}
	}
	return false
}

func (t *tree) selectPaths(paths []string) (selection, error) {
	s := selection{map[string]bool{}, map[string]bool{}}
	for _, path := range paths {
		matches := t.match(filepath.Clean(strings.TrimPrefix(strings.TrimPrefix(path, t.source+"/"), t.target+"/")))
		if len(matches) == 0 {
			return s, fault.Usage.Errorf("--only %q: %s has no such account or domain; give a path such as example.org/alice", path, t.source)
		}
		for _, rel := range matches {
			s.only[rel] = true
			for dir := filepath.Dir(rel); dir != "."; dir = filepath.Dir(dir) {
				s.above[dir] = true
			}
		}
	}
	return s, nil
}

// match returns the accounts and domains that a path or a shell pattern names.
func (t *tree) match(pattern string) (matches []string) {
	if !filepath.IsLocal(pattern) || pattern == "." || !t.aboveAccounts(filepath.Dir(pattern)) && !strings.ContainsAny(pattern, "*?[") {
		return nil
	}
	if exists(t.from(pattern)) || exists(t.to(pattern)) {
		return []string{pattern}
	}
	found, _ := fs.Glob(os.DirFS(t.source), pattern) // a malformed pattern matches nothing

	if !t.back { // an account whose link was removed
		moved, _ := fs.Glob(os.DirFS(t.target), pattern)
		found = append(found, slices.DeleteFunc(moved, func(rel string) bool {
			origin, err := originOf(t.to(rel))
			return err == nil && origin != t.from(rel) // the migration reports the error
		})...)
	}
	return slices.DeleteFunc(found, func(rel string) bool {
		hidden := strings.Contains("/"+rel, "/.") && !strings.Contains("/"+pattern, "/.")
		return hidden || !t.aboveAccounts(filepath.Dir(rel))
	})
}
