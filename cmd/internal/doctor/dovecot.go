package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// dovecotSettings is the output of doveconf -n, in version 2.3 or 2.4.
type dovecotSettings struct {
	version, file string
	list          []dovecotSetting
	userdbs       []string // their drivers
}

type dovecotSetting struct {
	blocks      []string // such as "protocol lmtp"
	name, value string
}

func (s dovecotSetting) inside(kind string) bool {
	return slices.ContainsFunc(s.blocks, func(b string) bool { return b == kind || strings.HasPrefix(b, kind+" ") })
}

func (s dovecotSetting) String() string {
	if len(s.blocks) == 0 {
		return s.name
	}
	return s.name + " in " + strings.Join(s.blocks, ", ")
}

func readDovecot(ctx context.Context) (*dovecotSettings, error) {
	if findProgram("doveconf") == "" {
		return nil, nil
	}
	out, err := output(ctx, "doveconf", "-n")
	if err != nil {
		return nil, err
	}
	return parseDovecot(out)
}

var dovecotHeader = regexp.MustCompile(`^# (2\.[34])\.[^:]*: (.*)`)

func parseDovecot(text string) (*dovecotSettings, error) {
	header := dovecotHeader.FindStringSubmatch(text)
	if header == nil {
		return nil, errors.New("doctor can read only the settings of Dovecot 2.3 and 2.4")
	}
	d := &dovecotSettings{version: header[1], file: header[2]}
	var blocks []string
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		name, value, assigns := strings.Cut(line, " =")
		switch s := (dovecotSetting{slices.Clone(blocks), name, strings.TrimSpace(value)}); {
		case strings.HasPrefix(line, "#"):
		case assigns && s.inside("userdb"):
			d.addToUserdb(s)
		case assigns:
			d.list = append(d.list, s)
		case strings.HasSuffix(line, " {"):
			blocks = append(blocks, strings.TrimSuffix(line, " {"))
			if f := strings.Fields(line); f[0] == "userdb" {
				d.userdbs = append(d.userdbs, f[1]) // in 2.4, the name is the default driver
			}
		case line == "}" && len(blocks) > 0:
			blocks = blocks[:len(blocks)-1]
		}
	}
	return d, nil
}

// addToUserdb gives each field of version 2.3 a setting of its own, as in 2.4.
func (d *dovecotSettings) addToUserdb(s dovecotSetting) {
	switch s.name {
	case "driver", "userdb_driver":
		d.userdbs[len(d.userdbs)-1] = s.value
	case "args", "default_fields", "override_fields":
		for field := range strings.FieldsSeq(s.value) {
			name, value, _ := strings.Cut(field, "=")
			d.list = append(d.list, dovecotSetting{s.blocks, name, value})
		}
	default:
		s.name = strings.TrimSuffix(s.name, ":default")
		d.list = append(d.list, s)
	}
}

// value returns a field of a userdb, or else the global setting that is its default.
func (d *dovecotSettings) value(field string) (global string) {
	for _, s := range d.list {
		if s.name == field && s.inside("userdb") {
			return s.value
		}
		if s.name == "mail_"+field && len(s.blocks) == 0 {
			global = s.value
		}
	}
	return global
}

// lookups returns the userdbs whose answers are not in the settings or in /etc/passwd.
func (d *dovecotSettings) lookups() []string {
	return slices.DeleteFunc(slices.Clone(d.userdbs), func(driver string) bool { return driver == "static" || driver == "passwd" })
}

// dovecotPath is a directory for mail or indexes.
type dovecotPath struct {
	dovecotSetting
	kind string // as in mail_location, such as INDEX; "" for the mail
	path string // relative if the home is unknown
}

var (
	dovecotPathKinds = map[string]string{
		"mail_path": "", "mail_inbox_path": "INBOX", "mail_index_path": "INDEX", "mail_index_private_path": "INDEXPVT",
		"mail_cache_path": "INDEXCACHE", "mail_control_path": "CONTROL", "mail_volatile_path": "VOLATILEDIR",
	}
	homeVariable = regexp.MustCompile(`^(~|%h|%\{home\})`)
)

func (d *dovecotSettings) paths() (paths []dovecotPath) {
	home := d.value("home")
	if len(d.lookups()) > 0 || home == "" {
		home = "~"
	}
	for _, s := range d.list {
		add := func(kind, path string) {
			paths = append(paths, dovecotPath{s, kind, homeVariable.ReplaceAllLiteralString(path, home)})
		}
		if kind, ok := dovecotPathKinds[s.name]; ok && s.value != "" {
			add(kind, s.value)
		}
		parts := strings.Split(s.value, ":")
		if isLocation := s.name == "mail_location" || s.name == "location" && s.inside("namespace") || s.name == "mail" && s.inside("userdb"); !isLocation || len(parts) < 2 {
			continue
		}
		add("", parts[1])
		for _, option := range parts[2:] {
			if kind, path, _ := strings.Cut(option, "="); kind != "ALT" {
				add(kind, path)
			}
		}
	}
	return paths
}

// personal excludes public, shared and virtual folders.
func (p dovecotPath) personal() bool {
	return !p.inside("namespace") || p.inside("namespace inbox")
}

func (h *Host) dovecotUse(_ context.Context, m *mount) (*mailServer, error) {
	d, err := h.dovecot()
	if d == nil || err != nil {
		return nil, err
	}
	server := &mailServer{Name: "Dovecot", units: []string{"dovecot"}}
	for _, p := range append(d.paths(), dovecotPath{path: d.value("home")}) {
		if p.kind == "" && p.personal() && m.holds(p.path) {
			server.Homes = append(server.Homes, p.path)
		}
	}
	if len(d.lookups()) > 0 {
		return server, nil
	}
	if users, err := h.users(); len(server.Homes)+len(users) == 0 {
		return nil, err
	}
	if uid := d.value("uid"); uid != "" && !strings.Contains(uid, "%") {
		server.Users = []string{uid}
	}
	return server, nil
}

// change returns a finding whose fix overrides a setting at the end of the main file.
func (d *dovecotSettings) change(s dovecotSetting, value, problem string) Finding {
	if s.inside("userdb") { // a second block would add a userdb
		return Finding{Problem: problem, Advice: fmt.Sprintf("Set the userdb field %s to %q.", s.name, value)}
	}
	lines := []string{""}
	for _, block := range s.blocks {
		lines = append(lines, block+" {")
	}
	lines = slices.Concat(lines, []string{s.name + " = " + value}, slices.Repeat([]string{"}"}, len(s.blocks)))
	return Finding{Problem: problem, Fix: printLines(lines...) + shell(" >>%s && systemctl try-reload-or-restart dovecot", d.file)}
}

// without returns the value of the path's setting without some kinds of paths.
func (p dovecotPath) without(kinds ...string) string {
	if _, own := dovecotPathKinds[p.name]; own {
		return ""
	}
	return strings.Join(slices.DeleteFunc(strings.Split(p.value, ":"), func(option string) bool {
		kind, _, _ := strings.Cut(option, "=")
		return slices.Contains(kinds, kind)
	}), ":")
}

var (
	domainVariable = regexp.MustCompile(`%[A-Z]*d|\bdomain\b[^{]*\}`)
	stripsDomain   = regexp.MustCompile(`^(%[A-Z]*n|%\{[^}]*\busername\b[^}]*\})$`)
)

func (h *Host) checkDovecot(ctx context.Context, r *Result) {
	if len(h.mounts) == 0 {
		return
	}
	d, err := h.dovecot()
	if r.failed(err) || d == nil {
		return
	}
	if r.examined("version %s", d.version); len(d.lookups()) > 0 {
		d = h.sampleUser(ctx, d, r)
	}
	paths := d.paths()
	needsDomain := slices.ContainsFunc(paths, func(p dovecotPath) bool { return domainVariable.MatchString(p.path) })
	for _, s := range d.list {
		if s.name == "mail_fsync" && s.value == "never" {
			r.add(d.change(s, "optimized", fmt.Sprintf("%s is never, so a crash loses acknowledged mail.", s)))
		}
		if s.name == "auth_username_format" && !s.inside("passdb") && !s.inside("userdb") && needsDomain && stripsDomain.MatchString(s.value) {
			format := map[string]string{"2.3": "%Lu", "2.4": "%{user | lower}"}[d.version]
			r.add(d.change(s, format, fmt.Sprintf("%s removes the domain, which the path of the mail needs.", s)))
		}
	}
	if users, err := h.users(); !r.failed(err) && len(users)+len(d.lookups()) == 0 && !h.inStore(d.value("home")) &&
		!slices.ContainsFunc(paths, func(p dovecotPath) bool { return p.kind == "" && filepath.IsAbs(p.path) }) {
		r.advise(pointDovecot, "No user of Dovecot has a home in the store.")
	}
	for _, p := range paths {
		if filepath.IsAbs(p.path) && !h.inStore(p.path) {
			h.checkLocalPath(ctx, d, p, r)
		}
	}
}

const pointDovecot = "Point Dovecot at the mount (docs/mail-servers.md)."

// rebuildable are the kinds of files that Dovecot creates again for a Maildir.
var rebuildable = []string{"INDEX", "INDEXCACHE", "VOLATILEDIR"}

// checkLocalPath judges a path that is outside the store.
func (h *Host) checkLocalPath(ctx context.Context, d *dovecotSettings, p dovecotPath, r *Result) {
	switch p.kind {
	case "":
		if p.personal() {
			r.advise(pointDovecot+" "+importFirst, "Dovecot keeps mail in %s, which is outside the store.", p.path)
		}
	case "INBOX":
		f := d.change(p.dovecotSetting, p.without(p.kind), "Dovecot keeps the inbox in "+p.path+", which is outside the store.")
		f.Advice = strings.TrimSpace(importFirst + " " + f.Advice)
		r.add(f)
	default:
		for _, m := range h.mounts {
			if several, err := h.severalMailHosts(ctx, m); err != nil {
				r.unknown("%s is local, which is wrong if the store has several mail hosts; they cannot be counted: %v", p.path, err)
			} else if several {
				r.add(d.localIndex(p))
			}
		}
	}
}

func (d *dovecotSettings) localIndex(p dovecotPath) Finding {
	problem := fmt.Sprintf("Several hosts mount the store, but Dovecot keeps indexes or locks in the local directory %s (%s).", p.path, p.dovecotSetting)
	driver, _, _ := strings.Cut(cmp.Or(d.value("driver"), p.value), ":")
	otherDriver := slices.ContainsFunc(d.list, func(s dovecotSetting) bool { return s.name == "mail_driver" && s.value != "maildir" })
	if driver != "maildir" || otherDriver || !slices.Contains(rebuildable, p.kind) {
		return Finding{Problem: problem, Advice: "These files may hold flags or UIDs. Stop Dovecot, move them into each user's home, and change the path on all hosts."}
	}
	return d.change(p.dovecotSetting, p.without(rebuildable...), problem)
}
