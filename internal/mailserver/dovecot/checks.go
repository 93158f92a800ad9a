package dovecot

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"pillarbox/internal/host/program"
)

// CheckCommand is a shell command that fails if Dovecot cannot read its settings.
const CheckCommand = "doveconf -n"

// Change gives a setting another value.
type Change struct {
	Setting
	To string
}

// Lines override the setting if they end the configuration file. A userdb's field has none, because a second block would add a userdb.
func (c Change) Lines() (lines []string) {
	if c.Inside("userdb") {
		return nil
	}
	for _, block := range c.Blocks {
		lines = append(lines, block+" {")
	}
	return slices.Concat(lines, []string{c.Name + " = " + c.To}, slices.Repeat([]string{"}"}, len(c.Blocks)))
}

// UnsyncedWrites corrects the settings with which Dovecot acknowledges mail before it is durable.
func (d *Settings) UnsyncedWrites() (changes []Change) {
	for _, s := range d.List {
		if s.Name == "mail_fsync" && s.Value == "never" {
			changes = append(changes, Change{s, "optimized"})
		}
	}
	return changes
}

var (
	domainVariable = regexp.MustCompile(`%[A-Z]*d|\bdomain\b[^{]*\}`)
	stripsDomain   = regexp.MustCompile(`^(%[A-Z]*n|%\{[^}]*\busername\b[^}]*\})$`)
	wholeName      = map[string]string{"2.3": "%Lu", "2.4": "%{user | lower}"}
)

// LostDomains corrects the settings that remove the domain from a user's name, if a path needs it.
func (d *Settings) LostDomains() (changes []Change) {
	if !slices.ContainsFunc(d.Paths(), func(p Path) bool { return domainVariable.MatchString(p.Path) }) {
		return nil
	}
	for _, s := range d.List {
		onlyForLookup := s.Inside("passdb") || s.Inside("userdb")
		if s.Name == "auth_username_format" && !onlyForLookup && stripsDomain.MatchString(s.Value) {
			changes = append(changes, Change{s, wholeName[d.Version]})
		}
	}
	return changes
}

// LocationsOfProtocols returns the locations of personal mail that apply only to some protocols.
func (d *Settings) LocationsOfProtocols() (settings []Setting) {
	for _, p := range d.Paths() {
		if p.Kind == Mail && p.Personal() && p.Inside("protocol") {
			settings = append(settings, p.Setting)
		}
	}
	return settings
}

// HasLMTPPort reports whether other hosts can deliver to Dovecot.
func (d *Settings) HasLMTPPort() bool {
	return slices.ContainsFunc(d.List, func(s Setting) bool { return s.Inside("service lmtp") && s.Inside("inet_listener") })
}

// Home returns the users' home directory with its variables, or "".
func (d *Settings) Home() string { return d.Value("home") }

// Owner has the names or numbers with which Dovecot opens mail.
type Owner struct {
	User   string
	Groups []string // the primary one first
}

// Owner returns the owner that the settings name. Its parts may be empty or have variables.
func (d *Settings) Owner() Owner {
	others := strings.Fields(strings.ReplaceAll(d.Value("access_groups"), ",", " "))
	return Owner{d.Value("uid"), append([]string{d.Value("gid")}, others...)}
}

// ForUser returns the settings with the running server's userdb entry for a user.
func (d *Settings) ForUser(ctx context.Context, name string) (*Settings, error) {
	entry, err := program.Output(ctx, "doveadm", "user", "-u", "--", name)
	if err != nil {
		return nil, err
	}
	return d.WithUser(entry), nil
}
