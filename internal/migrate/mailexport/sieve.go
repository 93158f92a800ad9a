package mailexport

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/dovecot"
)

const maxScriptSize = 16 << 20

// script is the file of a Sieve script, in a directory that no link may lead out of.
type script struct {
	dir, file string
	active    bool
}

func (s script) path() string { return filepath.Join(s.dir, s.file) }

func (s script) name() string {
	name := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(s.file), "."), dovecot.ScriptSuffix)
	return portable(strings.ToValidUTF8(name, "_"), notInPaths)
}

func (s script) read() ([]byte, error) {
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return nil, err
	}
	text, err := readFile(root, s.file, maxScriptSize)
	return text, errors.Join(err, root.Close())
}

// scripts lists the user's Sieve scripts. Dovecot names their directory, and the active script or a link to it.
func (a *Account) scripts() (scripts []script, failed []Problem) {
	if a.sieveDriver != "" {
		a.skip(a.Account, "the Sieve scripts are not files, but come from Dovecot's driver "+a.sieveDriver)
	}
	var links []string
	for _, place := range a.sieve {
		found, isLink, err := a.scriptsAt(place)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			failed = append(failed, Problem{place, err.Error()})
		case a.isCopy() && !mountpoint.Within(place, a.Account):
			a.skip(place, "the Sieve scripts are outside the account, so its backup does not have them")
		case isLink:
			links = append(links, a.inDir(place))
		default:
			scripts = append(scripts, found...)
		}
	}
	for _, link := range links {
		scripts = a.followLink(link, scripts)
	}
	return scripts, failed
}

// scriptsAt returns the scripts in a directory, or the active one if the place is a file.
func (a *Account) scriptsAt(place string) (scripts []script, isLink bool, _ error) {
	place = a.inDir(place)
	info, err := os.Lstat(place)
	switch {
	case err != nil || info.Mode().Type() == fs.ModeSymlink:
		return nil, true, err
	case !info.IsDir():
		return []script{a.scriptAt(place, true)}, false, nil
	}
	entries, err := os.ReadDir(place)
	for _, e := range entries {
		switch path := filepath.Join(place, e.Name()); {
		case !strings.HasSuffix(e.Name(), dovecot.ScriptSuffix) || e.IsDir() || slices.Contains(a.sieve, a.asLive(path)):
		case e.Type().IsRegular():
			scripts = append(scripts, a.scriptAt(path, false))
		default:
			a.skip(path, "it is a symbolic link")
		}
	}
	return scripts, false, err
}

func (a *Account) scriptAt(path string, active bool) script {
	dir := filepath.Dir(path)
	if mountpoint.Within(path, a.dir) {
		dir = a.dir
	}
	return script{dir, strings.TrimPrefix(path, dir+"/"), active}
}

// followLink marks the target of a link as active. It adds a target only from the account, because the user may have made the link.
func (a *Account) followLink(link string, scripts []script) []script {
	target, _ := os.Readlink(link) // without one, the link is skipped
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(link), target)
	}
	target = a.inDir(filepath.Clean(target))
	info, err := os.Lstat(target)
	switch i := slices.IndexFunc(scripts, func(s script) bool { return s.path() == target }); {
	case i >= 0:
		scripts[i].active = true
	case err == nil && info.Mode().IsRegular() && mountpoint.Within(target, a.dir):
		scripts = append(scripts, a.scriptAt(target, true))
	default:
		a.skip(link, "it is a symbolic link")
	}
	return scripts
}
