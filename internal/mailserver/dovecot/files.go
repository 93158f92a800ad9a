package dovecot

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	includeLine = regexp.MustCompile(`(?m)^\s*!include(?:_try)?\s+(\S+)`)
	anyVariable = regexp.MustCompile(`%[^/]*`)
)

// withMatches adds the files that match a pattern, unless they are in the list.
func withMatches(files []string, pattern string) []string {
	matches, _ := filepath.Glob(pattern) // a malformed pattern matches nothing
	for _, file := range matches {
		if !slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	return files
}

// settingsFiles returns the configuration file, the files that it includes, and the directories that it includes by a pattern.
func (d *Settings) settingsFiles() (files, dirs []string) {
	files = []string{d.File}
	add := func(pattern string) {
		files = withMatches(files, pattern)
		if strings.ContainsAny(filepath.Base(pattern), "*?[") {
			dirs = withMatches(dirs, filepath.Dir(pattern))
		}
	}
	for i := 0; i < len(files); i++ {
		text, _ := os.ReadFile(files[i]) // doveconf has reported any file that it needs and cannot read
		for _, include := range includeLine.FindAllStringSubmatch(string(text), -1) {
			if filepath.IsAbs(include[1]) {
				add(include[1])
			} else {
				add(filepath.Join(filepath.Dir(files[i]), include[1]))
			}
		}
	}
	return files, dirs
}

// Files returns the configuration file, the files that it includes, and those of the userdbs.
func (d *Settings) Files() []string {
	files, _ := d.settingsFiles()
	add := func(pattern string) { files = withMatches(files, pattern) }
	for _, s := range d.List {
		if s.Name == "passwd_file_path" {
			add(anyVariable.ReplaceAllString(s.Value, "*"))
		} else if s.Inside("userdb") && filepath.IsAbs(s.Name) { // a word of args
			add(anyVariable.ReplaceAllString(s.Name, "*"))
		}
	}
	if slices.Contains(d.userdbs, "passwd") {
		add("/etc/passwd")
	}
	return files
}
