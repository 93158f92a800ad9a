package dovecot

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
)

// ScriptSuffix ends the file name of a Sieve script.
const ScriptSuffix = ".sieve"

// defaultListIndex is the default of the option LISTINDEX.
const defaultListIndex = "dovecot.list.index"

// Layout says how Dovecot names the directories of folders.
type Layout string

// The layouts of Dovecot.
const (
	MaildirPlus Layout = "maildir++" // .Work.2026
	Nested      Layout = "fs"        // Work/2026
	Indexed     Layout = "index"     // a GUID; only Dovecot's index has the name
)

// Namespace is a tree of folders beside the user's own.
type Namespace struct {
	Type   string // "private", "shared", "public" or "virtual"
	Prefix string // may have variables
	Path   string // may have variables, or be ""
}

// IsShared reports whether the folders belong to another user, or to all.
func (n Namespace) IsShared() bool { return n.Type == "shared" || n.Type == "public" }

// Mailbox describes where and how Dovecot stores one user's mail.
type Mailbox struct {
	Version    string // of Dovecot: "2.3" or "2.4"
	User, Home string
	UID, GID   uint32

	Format            string // such as "maildir" or "mdbox"; "" if Dovecot detects it
	Layout            Layout
	Root              string // the top of the user's own folders
	Inbox             string // the inbox's directory; "" if the layout is Indexed and there is no mail
	UTF8              bool   // directories have names in UTF-8, and not in modified UTF-7
	Prefix, Separator string // of the user's own folder names

	// These directories are "" unless the settings move them.
	Index, Control, Alt, Attachments string

	Sieve       []string // the scripts, and the link to the active one
	SieveDriver string   // such as "dict"; "" if the scripts are files

	Compressed, Encrypted  bool // new mail is
	Decompresses, Decrypts bool // a plugin reads such mail
	GlobalKeys             bool // mail_crypt has keys that belong to no folder

	SpecialUse map[string][]string // the names of folders, by attributes such as \Sent; the preferred one is first
	Shared     []Namespace
	SharingMap string

	Edited  string // a settings file that has changed since the running server read it
	Stopped bool   // no server has answered for the user, so the userdb's overrides are unknown

	traits  []trait
	escapes bool // Dovecot escapes the characters that a directory's name cannot have
}

// Field is a part of the userdb's answer for one user.
type Field struct {
	Name  string `json:"field"`
	Value string `json:"value"`
}

// values are the settings that apply to one user, by names such as "namespace/inbox/prefix".
type values map[string]string

// keyOf returns a setting's name in values, and the block that limits it to some protocols or addresses.
func keyOf(s Setting) (key, filter string) {
	var parts []string
	for _, block := range s.Blocks {
		switch kind, name, _ := strings.Cut(block, " "); kind {
		case "plugin":
		case "protocol", "local", "local_name", "remote":
			filter = block
		default:
			parts = append(parts, kind)
			if name != "" {
				parts = append(parts, unquote(name))
			}
		}
	}
	return strings.Join(append(parts, s.Name), "/"), filter
}

func unquote(text string) string {
	if len(text) < 2 || text[0] != '"' || text[len(text)-1] != '"' {
		return text
	}
	return strings.NewReplacer(`\\`, `\`, `\"`, `"`).Replace(text[1 : len(text)-1])
}

// valuesFor returns the settings for all protocols with the userdb's overrides, and the others by their filter.
func (d *Settings) valuesFor(fields []Field) (global values, filtered map[string]values) {
	global, filtered = values{}, map[string]values{}
	for _, s := range d.List {
		switch key, filter := keyOf(s); {
		case s.Inside("userdb"):
		case filter == "":
			global[key] = unquote(s.Value)
		case filtered[filter] == nil:
			filtered[filter] = values{key: unquote(s.Value)}
		default:
			filtered[filter][key] = unquote(s.Value)
		}
	}
	for _, f := range fields {
		key := strings.TrimPrefix(f.Name, "plugin/")
		if key == "mail" {
			key = "mail_location"
		}
		global[key] = f.Value
	}
	return global, filtered
}

// below returns the values whose names begin with a prefix, without it.
func (v values) below(prefix string) values {
	found := values{}
	for key, value := range v {
		if rest, has := strings.CutPrefix(key, prefix); has {
			found[rest] = value
		}
	}
	return found
}

// namespaces returns the name of the namespace with the inbox, and those of the others.
func (v values) namespaces() (own string, others []string) {
	for _, key := range slices.Sorted(maps.Keys(v.below("namespace/"))) {
		name, _, _ := strings.Cut(key, "/")
		switch ns := v.below("namespace/" + name + "/"); {
		case ns["disabled"] == "yes":
		case ns["inbox"] == "yes":
			own = name
		case !slices.Contains(others, name):
			others = append(others, name)
		}
	}
	return own, others
}

// plugins reads the list of version 2.3, and the block of 2.4.
func (v values) plugins() []string {
	list := strings.Fields(strings.ReplaceAll(v["mail_plugins"], ",", " "))
	for name, on := range v.below("mail_plugins/") {
		if on == "yes" {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}

// locationOptions has the options of mail_location in Dovecot 2.3, by the settings that replace them in 2.4.
var locationOptions = map[string]string{
	"mail_driver": "driver", "mail_path": "path", "mailbox_list_layout": "LAYOUT", "mailbox_list_utf8": "UTF-8",
	"mail_inbox_path": "INBOX", "mail_index_path": "INDEX", "mail_index_private_path": "INDEXPVT", "mail_cache_path": "INDEXCACHE",
	"mail_control_path": "CONTROL", "mail_volatile_path": "VOLATILEDIR", "mail_alt_path": "ALT", "mail_alt_check": "ALTNOCHECK",
	"mailbox_list_index_prefix": "LISTINDEX", "mailbox_list_iter_from_index_dir": "ITERINDEX", "mailbox_list_drop_noselect": "NO-NOSELECT",
	"mailbox_directory_name": "DIRNAME", "mailbox_directory_name_legacy": "FULLDIRNAME", "mailbox_root_directory_name": "MAILBOXDIR",
	"mailbox_subscriptions_filename": "SUBSCRIPTIONS", "mailbox_list_storage_escape_char": "ESCAPECHAR",
	"mailbox_list_visible_escape_char": "BROKENCHAR", "mailbox_list_validate_fs_names": "NO-FS-VALIDATION",
}

// option is a part of a namespace's location.
type option struct {
	value   string
	setting string // as the admin has written it
}

// location returns the location of a namespace, by the names that its parts have in Dovecot 2.3.
func (v values) location(namespace string) map[string]option {
	ns, options := v.below("namespace/"+namespace+"/"), map[string]option{}
	if text := cmp.Or(ns["location"], v["mail_location"]); text != "" {
		parts := strings.Split(text, ":")
		if len(parts) == 1 && strings.ContainsAny(text, "/~") { // Dovecot detects the format
			parts = []string{"", text}
		}
		for i, part := range parts {
			name, value, assigns := strings.Cut(part, "=")
			if i < 2 {
				name, value = []string{"driver", "path"}[i], part
			} else if !assigns {
				value = "yes"
			}
			options[name] = option{value, part + " in the mail location"}
		}
	}
	for setting, name := range locationOptions {
		value, set := ns[setting]
		if !set {
			value = v[setting]
		}
		if value != "" && value != "no" {
			options[name] = option{value, setting + " = " + value}
		}
	}
	return options
}

// Describe combines the settings with the userdb's answer for a user. The paths keep the variables that only Dovecot can expand.
func (d *Settings) Describe(user string, fields []Field) *Mailbox {
	v, filtered := d.valuesFor(fields)
	m := &Mailbox{Version: d.Version, User: cmp.Or(v["user"], user), SpecialUse: map[string][]string{}}
	m.Home = expand(cmp.Or(v["home"], v["mail_home"]), m.User)
	own, others := v.namespaces()
	location, ns := v.location(own), v.below("namespace/"+own+"/")
	m.setLocation(location)
	m.Prefix, m.Separator = ns["prefix"], cmp.Or(ns["separator"], m.diskSeparator())
	m.Attachments = m.pathOf(cmp.Or(v["mail_attachment_dir"], v["mail_ext_attachment_path"]))
	m.setSieve(v)
	m.setSpecialUse(ns)
	for _, name := range others {
		other, location := v.below("namespace/"+name+"/"), v.location(name)
		kind := cmp.Or(other["type"], "private")
		if location["driver"].value == "virtual" {
			kind = "virtual"
		}
		m.Shared = append(m.Shared, Namespace{kind, other["prefix"], m.namespacePath(location["path"].value)})
	}
	m.SharingMap = v["acl_shared_dict"]
	for _, key := range slices.Sorted(maps.Keys(v.below("acl_sharing_map/"))) {
		m.SharingMap = cmp.Or(m.SharingMap, v["acl_sharing_map/"+key])
	}
	for key, value := range v {
		m.GlobalKeys = m.GlobalKeys || value != "" && strings.Contains(key, "crypt_global_private_key")
	}
	m.setPlugins(v, filtered)
	m.addLocationTraits(location)
	m.addSettingTraits(v, filtered, own)
	return m
}

func (m *Mailbox) setLocation(location map[string]option) {
	m.Format, m.Root, m.Layout = location["driver"].value, m.pathOf(location["path"].value), Nested
	if m.Format == "dbox" {
		m.Format = "sdbox"
	}
	if m.Format == "maildir" || m.Format == "" {
		m.Layout = MaildirPlus
	}
	m.Layout = cmp.Or(Layout(strings.ToLower(location["LAYOUT"].value)), m.Layout)
	m.UTF8 = location["UTF-8"].value != ""
	m.escapes = location["ESCAPECHAR"].value != ""
	m.Control, m.Alt = m.pathOf(location["CONTROL"].value), m.pathOf(location["ALT"].value)
	if index := location["INDEX"].value; index != "MEMORY" {
		m.Index = m.pathOf(index)
	}
	switch inbox := location["INBOX"].value; {
	case inbox == ".":
		m.Inbox = m.Root
	case inbox != "":
		m.Inbox = m.pathOf(inbox)
	case m.Layout == Indexed:
	case m.IsDbox():
		m.Inbox = filepath.Join(m.Root, maildir.DboxInbox)
	default:
		m.Inbox = m.Root
	}
}

// IsDbox reports whether the format is sdbox or mdbox.
func (m *Mailbox) IsDbox() bool { return m.Format == "sdbox" || m.Format == "mdbox" }

// Stores reports whether a path lies in the user's own mail location.
func (m *Mailbox) Stores(path string) bool {
	return slices.ContainsFunc([]string{m.Root, m.Inbox}, func(dir string) bool {
		below, err := filepath.Rel(dir, path)
		return err == nil && filepath.IsLocal(below)
	})
}

// ControlOf returns the directory with the keywords and UIDs of the Maildir folder in a directory.
func (m *Mailbox) ControlOf(dir string) string {
	switch {
	case m.Control == "" || !m.Stores(dir):
		return dir
	case dir == m.Inbox && m.Layout != Indexed:
		return filepath.Join(m.Control, ".INBOX")
	}
	return m.Control + strings.TrimPrefix(dir, m.Root)
}

// FolderListLog returns the file without which the layout Indexed has no names for its folders.
func (m *Mailbox) FolderListLog() string {
	return filepath.Join(cmp.Or(m.Index, m.Root), defaultListIndex+".log")
}

func (m *Mailbox) diskSeparator() string {
	switch m.Layout {
	case MaildirPlus:
		return "."
	case Indexed:
		return "~"
	}
	return "/"
}

// Reserved returns the characters that a level of a new folder's name cannot have.
func (m *Mailbox) Reserved() string {
	if m.escapes {
		return m.Separator + "/" // an import stages the folder under its name
	}
	return m.Separator + m.diskSeparator() + "/"
}

// pathOf expands a path of the settings, as far as its variables are plain.
func (m *Mailbox) pathOf(path string) string {
	if path == "" {
		return ""
	}
	path = expand(homeVariable.ReplaceAllLiteralString(path, m.Home), m.User)
	if path[0] != '/' && path[0] != '%' {
		path = m.Home + "/" + path
	}
	return filepath.Clean(path)
}

// namespacePath leaves a path alone that names another user.
func (m *Mailbox) namespacePath(path string) string {
	if strings.Contains(path, "%%") || strings.Contains(path, "%{owner_") {
		return path
	}
	return m.pathOf(path)
}

// Paths returns the directories and files of the user's own mail, for a caller that expands or resolves them.
func (m *Mailbox) Paths() (paths []*string) {
	all := []*string{&m.Home, &m.Root, &m.Inbox, &m.Index, &m.Control, &m.Alt, &m.Attachments}
	for i := range m.Sieve {
		all = append(all, &m.Sieve[i])
	}
	return slices.DeleteFunc(all, func(path *string) bool { return *path == "" })
}

// setSieve takes Pigeonhole's default if no setting names the personal scripts.
func (m *Mailbox) setSieve(v values) {
	scripts, options, _ := strings.Cut(v["sieve"], ";")
	driver, path, hasDriver := strings.Cut(scripts, ":")
	if !hasDriver {
		driver, path = "", scripts
	}
	found := []string{path, v["sieve_dir"]}
	for option := range strings.SplitSeq(options, ";") {
		if active, has := strings.CutPrefix(option, "active="); has {
			found = append(found, active)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(v.below("sieve_script/"))) {
		name, setting, _ := strings.Cut(key, "/")
		switch value := v["sieve_script/"+key]; {
		case cmp.Or(v["sieve_script/"+name+"/type"], "personal") != "personal":
		case setting == "driver":
			driver = value
		case setting == "path" || setting == "active_path":
			found = append(found, value)
		}
	}
	if driver != "" && driver != "file" {
		m.SieveDriver = driver
		return
	}
	if strings.Join(found, "") == "" {
		found = []string{"~/sieve", "~/.dovecot.sieve"}
	}
	for _, path := range found {
		if path != "" {
			m.Sieve = append(m.Sieve, m.pathOf(path))
		}
	}
}

// setSpecialUse prefers a folder that Dovecot creates by itself, and then the shorter name: stock settings have both Sent and Sent Messages.
func (m *Mailbox) setSpecialUse(ns values) {
	boxes := ns.below("mailbox/")
	var names []string
	for key := range boxes {
		if name, has := strings.CutSuffix(key, "/special_use"); has {
			names = append(names, name)
		}
	}
	isManual := func(name string) string {
		if cmp.Or(boxes[name+"/auto"], "no") == "no" {
			return "manual"
		}
		return ""
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(isManual(a), isManual(b)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
	})
	for _, name := range names {
		for use := range strings.FieldsSeq(boxes[name+"/special_use"]) {
			m.SpecialUse[use] = append(m.SpecialUse[use], m.Prefix+name)
		}
	}
}

// DescribeStopped describes a user from the settings alone.
func (d *Settings) DescribeStopped(user string) *Mailbox {
	var fields []Field
	for _, s := range d.List {
		if s.Inside("userdb") && s.Value != "" {
			fields = append(fields, Field{s.Name, s.Value})
		}
	}
	m := d.Describe(user, fields)
	m.Stopped = true
	return m
}
