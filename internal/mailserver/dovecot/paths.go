package dovecot

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Kind says what a directory holds. Most values are options of mail_location.
type Kind string

// Some kinds of paths.
const (
	Mail        Kind = ""
	Inbox       Kind = "INBOX"
	Alt         Kind = "ALT"
	Attachments Kind = "attachments"
	Sieve       Kind = "Sieve"
	Home        Kind = "home" // Paths does not return it
)

// Path is a directory for mail or indexes.
type Path struct {
	Setting
	Kind    Kind
	Path    string // relative if the home is unknown
	Virtual bool   // it belongs to virtual folders, which only refer to other mail
	maildir bool
}

var (
	pathKinds = map[string]Kind{
		"mail_path": Mail, "mail_inbox_path": Inbox, "mail_index_path": "INDEX", "mail_index_private_path": "INDEXPVT",
		"mail_cache_path": "INDEXCACHE", "mail_control_path": "CONTROL", "mail_volatile_path": "VOLATILEDIR",
		"mail_alt_path": Alt, "mail_attachment_dir": Attachments, "mail_ext_attachment_path": Attachments, "sieve_dir": Sieve,
	}
	homeVariable = regexp.MustCompile(`^(~|%h|%\{home\})`)
)

// Paths returns the directories that the settings name.
func (d *Settings) Paths() (paths []Path) {
	home := d.Value("home")
	if len(d.Lookups()) > 0 || home == "" {
		home = "~"
	}
	for _, s := range d.List {
		add := func(kind Kind, path string) {
			paths = append(paths, Path{s, kind, homeVariable.ReplaceAllLiteralString(path, home), d.isVirtual(s), d.usesMaildir(s)})
		}
		if kind, ok := pathKinds[s.Name]; ok && s.Value != "" {
			add(kind, s.Value)
		}
		if s.Name == "sieve" && s.Inside("plugin") || s.Name == "path" && s.Inside("sieve_script personal") {
			script, _, _ := strings.Cut(strings.TrimPrefix(s.Value, "file:"), ";")
			add(Sieve, script)
		}
		parts := strings.Split(s.Value, ":")
		if !s.isLocation() || len(parts) < 2 {
			continue
		}
		add(Mail, parts[1])
		for _, option := range parts[2:] {
			kind, path, _ := strings.Cut(option, "=")
			add(Kind(kind), path)
		}
	}
	return paths
}

func (d *Settings) isVirtual(location Setting) bool {
	return strings.HasPrefix(location.Value, "virtual:") || slices.ContainsFunc(d.List, func(s Setting) bool {
		return s.Name == "mail_driver" && s.Value == "virtual" && slices.Equal(s.Blocks, location.Blocks)
	})
}

// usesMaildir errs towards false for version 2.4, in which the driver is a setting of its own.
func (d *Settings) usesMaildir(location Setting) bool {
	driver, _, _ := strings.Cut(location.Value, ":")
	for _, s := range d.List {
		switch {
		case s.Name != "mail_driver" || s.Value == "virtual":
		case s.Value != "maildir":
			return false
		default:
			driver = s.Value
		}
	}
	return driver == "maildir"
}

// CacheKinds returns the kinds of files that Dovecot can rebuild without loss for the path's mail format.
// The index of a format other than Maildir may have the only copy of the flags.
func (p Path) CacheKinds() []Kind {
	if p.maildir {
		return []Kind{"INDEX", "INDEXCACHE", "VOLATILEDIR"}
	}
	return []Kind{"INDEXCACHE", "VOLATILEDIR"}
}

// IsCache reports whether Dovecot can rebuild the directory without loss.
func (p Path) IsCache() bool { return slices.Contains(p.CacheKinds(), p.Kind) }

func (s Setting) isLocation() bool {
	switch s.Name {
	case "location":
		return s.Inside("namespace")
	case "mail":
		return s.Inside("userdb")
	}
	return s.Name == "mail_location"
}

// Directories returns the absolute paths among Paths, and the home.
func (d *Settings) Directories() []Path {
	all := append(d.Paths(), Path{Setting: Setting{Name: "the home"}, Kind: Home, Path: d.Value("home")})
	return slices.DeleteFunc(all, func(p Path) bool { return !filepath.IsAbs(p.Path) })
}

// IsOption reports whether the path is one of several in its setting, such as INDEX in a location.
func (p Path) IsOption() bool { return strings.Contains(p.Value, ":"+string(p.Kind)+"=") }

// Personal excludes public, shared and virtual folders.
func (p Path) Personal() bool { return !p.Inside("namespace") || p.Inside("namespace inbox") }

// Fixed returns the directory above the path's first variable.
func (p Path) Fixed() string {
	if before, _, varies := strings.Cut(p.Path, "%"); varies {
		return filepath.Dir(before)
	}
	return filepath.Clean(p.Path)
}

// Without removes some kinds of paths from the path's setting.
func (p Path) Without(kinds ...Kind) Change {
	if _, own := pathKinds[p.Name]; own {
		return Change{p.Setting, ""}
	}
	kept := slices.DeleteFunc(strings.Split(p.Value, ":"), func(option string) bool {
		kind, _, _ := strings.Cut(option, "=")
		return slices.Contains(kinds, Kind(kind))
	})
	return Change{p.Setting, strings.Join(kept, ":")}
}
