package dovecot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Task is the work that a command does in a mailbox.
type Task int

const (
	// AddMail stores messages from elsewhere, unless the user has them.
	AddMail Task = iota
	// ReadMail reads all messages, with their folders and flags.
	ReadMail
	// ReturnMail stores earlier files of the same server again.
	ReturnMail
	// RollBack also moves, renames and removes files.
	RollBack
	// CopyFiles stores the unchanged files of another server. The caller checks that they fit the Mailbox.
	CopyFiles
)

// Way says how a command does a Task.
type Way int

const (
	// Files means that the command reads and writes the files itself.
	Files Way = iota
	// ThroughDoveadm means that only Dovecot opens the user's files.
	ThroughDoveadm
	refused
)

// ways has the Way for each Task.
type ways [CopyFiles + 1]Way

// Each row has the ways for AddMail, ReadMail, ReturnMail, RollBack and CopyFiles. A setting without a row is unlisted.
var (
	harmless      = ways{Files, Files, Files, Files, Files}
	nestedFolders = ways{ThroughDoveadm, Files, Files, Files, Files}
	// A restore returns such files as they were.
	ownEncoding = ways{ThroughDoveadm, ThroughDoveadm, Files, Files, Files}
	// The Mailbox says where such a Maildir has its files.
	ownPlaces = ways{ThroughDoveadm, ThroughDoveadm, ThroughDoveadm, refused, Files}
	unlisted  = ways{ThroughDoveadm, ThroughDoveadm, ThroughDoveadm, refused, refused}
	// A restore cannot stage the files of another format as a Maildir.
	unlistedFormat  = ways{ThroughDoveadm, ThroughDoveadm, refused, refused, refused}
	hiddenToDoveadm = ways{refused, refused, refused, refused, refused}
	// Doveadm would store plain text, or could not read the mail.
	pluginHiddenToDoveadm = ways{refused, refused, Files, Files, Files}
)

// harmlessOptions of the location move only files that no command reads or writes.
var harmlessOptions = []string{"driver", "path", "INDEX", "INDEXPVT", "INDEXCACHE", "VOLATILEDIR", "LISTINDEX", "ALT", "ALTNOCHECK", "NO-NOSELECT"}

// harmlessMaildirSettings change neither the names nor the contents of files.
var harmlessMaildirSettings = []string{"maildir_very_dirty_syncs", "maildir_stat_dirs", "maildir_copy_with_hardlinks", "maildir_broken_filename_sizes", "maildir_empty_new"}

// harmlessPlugins change neither the names nor the contents of files.
var harmlessPlugins = []string{
	"acl", "imap_acl", "quota", "imap_quota", "quota_clone", "trash", "lazy_expunge", "virtual", "welcome", "last_login", "charset_alias",
	"notify", "notify_status", "mail_log", "push_notification", "push_notification_lua", "mail_lua", "replication", "apparmor", "var_expand_crypt",
	"sieve", "imap_sieve", "imap_filter_sieve", "imap_zlib", "stats", "imap_stats", "old_stats", "imap_old_stats",
	"fts", "fts_xapian", "fts_flatcurve", "fts_solr", "fts_squat", "fts_lucene",
}

// encodingPlugins store messages or folder names in another form than IMAP shows. An alias is a link to its folder.
var encodingPlugins = []string{"zlib", "mail_compress", "mail_crypt", "mail_crypt_acl", "listescape", "mailbox_alias"}

// trait is a setting that matters to the choice of a Way.
type trait struct {
	setting string
	ways    ways
}

// Refusal is the error for a mailbox in which a command cannot do its task.
type Refusal struct{ error }

// Refuse formats a Refusal.
func Refuse(format string, args ...any) error { return Refusal{fmt.Errorf(format, args...)} }

// NotReloaded is the Refusal for a server that has not read a settings file.
func NotReloaded(file string) error {
	return Refuse("the running Dovecot has not read the changes in %s; run 'doveadm reload', and repeat the command", file)
}

// Way chooses how to do a task. Its error is a Refusal.
func (m *Mailbox) Way(task Task) (Way, error) {
	strictest := m.strictest(task)
	isRestore := task == ReturnMail || task == RollBack
	// Doveadm compresses and encrypts by its own settings, so these must be the ones with which IMAP reads.
	doveadmStores := isRestore && (m.IsDbox() || strictest.ways[task] == ThroughDoveadm)
	doveadmDecodes := m.strictest(ReadMail).ways[ReadMail] != Files // when it confirms the restored files
	needsLoadedSettings := !isRestore || doveadmStores || doveadmDecodes
	if m.Edited != "" && needsLoadedSettings {
		return refused, NotReloaded(m.Edited)
	}
	if adding := m.strictest(AddMail); doveadmStores && adding.ways == pluginHiddenToDoveadm {
		return refused, Refuse("doveadm would store mail that Dovecot cannot read, because of the setting %s; make that setting global, and run 'doveadm reload'", adding.setting)
	}
	switch way := strictest.ways[task]; {
	case way == refused && task == RollBack:
		return refused, Refuse("a rollback does not support Dovecot's setting %s; 'pillarbox restore' with the same --at adds the missing mail", strictest.setting)
	case way == refused && task == ReturnMail:
		return refused, Refuse("a restore cannot merge mail with Dovecot's setting %s; restore a copy of the account with 'pillarbox restore --account ACCOUNT --to DIR', and add its mail with 'doveadm import'", strictest.setting)
	case way == refused && task == CopyFiles:
		return refused, Refuse("it is unknown whether Dovecot shows copied files, because of its setting %s", strictest.setting)
	case way == refused:
		return refused, Refuse("this command does not support Dovecot's setting %s", strictest.setting)
	case way == ThroughDoveadm && m.Stopped:
		return refused, Refuse("because of the setting %s, this command needs a running Dovecot that knows the user %s", strictest.setting, m.User)
	default:
		return way, nil
	}
}

// Why returns the setting that keeps a task from using Files, or "".
func (m *Mailbox) Why(task Task) string { return m.strictest(task).setting }

func (m *Mailbox) strictest(task Task) trait {
	found := trait{ways: harmless}
	for _, t := range m.traits {
		if t.ways[task] > found.ways[task] {
			found = t
		}
	}
	return found
}

func (m *Mailbox) add(setting string, w ways) {
	isOtherFormat := m.Format != "maildir" && m.Format != ""
	if isOtherFormat && (w == unlisted || w == ownPlaces) {
		w = unlistedFormat
	}
	m.traits = append(m.traits, trait{setting, w})
}

// SetDetected records the format that Dovecot has found, because no setting names one.
func (m *Mailbox) SetDetected(format string) {
	m.Format = format
	if m.IsDbox() && m.Layout == MaildirPlus {
		m.Layout = Nested
	}
	m.addFormatTrait(format + ", which Dovecot has detected")
}

func (m *Mailbox) addFormatTrait(setting string) {
	switch {
	case m.IsDbox():
		m.add(setting, ownEncoding)
	case m.Format != "maildir" && m.Format != "":
		m.add(setting, unlistedFormat)
	}
}

func (m *Mailbox) addLocationTraits(location map[string]option) {
	m.addFormatTrait(location["driver"].setting)
	for _, name := range slices.Sorted(maps.Keys(location)) {
		o := location[name]
		switch {
		case slices.Contains(harmlessOptions, name):
		case name == "INBOX" && m.Inbox == m.Root:
		case name == "LAYOUT" && m.Layout == MaildirPlus && !m.IsDbox():
		case name == "LAYOUT" && m.Layout == Nested:
			m.add(o.setting, nestedFolders)
		case name == "UTF-8":
			m.add(o.setting, ownEncoding)
		case name == "INBOX", name == "CONTROL", name == "LAYOUT" && m.Layout == Indexed:
			m.add(o.setting, ownPlaces)
		default:
			m.add(o.setting, unlisted)
		}
	}
}

func (m *Mailbox) addSettingTraits(v values, filtered map[string]values, own string) {
	for _, name := range slices.Sorted(maps.Keys(v.below("maildir_"))) {
		if setting := "maildir_" + name; !slices.Contains(harmlessMaildirSettings, setting) && !m.IsDbox() {
			m.add(setting, unlisted)
		}
	}
	for _, filter := range slices.Sorted(maps.Keys(filtered)) {
		there := maps.Clone(v)
		maps.Copy(there, filtered[filter])
		for name, o := range there.location(own) {
			movesMail := name == "driver" || name == "path" || !slices.Contains(harmlessOptions, name)
			if movesMail && o.value != v.location(own)[name].value {
				m.add(o.setting+" for "+filter, hiddenToDoveadm)
			}
		}
	}
}

func (m *Mailbox) setPlugins(v values, filtered map[string]values) {
	all, ofDoveadm := v.plugins(), v.plugins()
	for filter, there := range filtered {
		all = append(all, there.plugins()...)
		if _, replaces := there["mail_plugins"]; filter == "protocol doveadm" && replaces {
			ofDoveadm = there.plugins()
		} else if filter == "protocol doveadm" {
			ofDoveadm = append(ofDoveadm, there.plugins()...)
		}
	}
	slices.Sort(all)
	for _, name := range slices.Compact(all) {
		switch setting := name + " in mail_plugins"; {
		case slices.Contains(harmlessPlugins, name):
		case !slices.Contains(encodingPlugins, name):
			m.add(setting, unlisted)
		case slices.Contains(ofDoveadm, name), name == "mailbox_alias": // doveadm follows the links without it
			m.add(setting, ownEncoding)
		default:
			m.add(setting+" for only some protocols, without doveadm", pluginHiddenToDoveadm)
		}
	}
	for filter, there := range filtered {
		for key, value := range there {
			if strings.Contains(key, "crypt_") && value != v[key] {
				m.add(key+" for "+filter, pluginHiddenToDoveadm)
			}
		}
	}
	method, algorithm := v["zlib_save"]+v["mail_compress_write_method"], "default"
	if set, has := v["crypt_write_algorithm"]; has {
		algorithm = set
	}
	m.escapes = m.escapes || slices.Contains(all, "listescape")
	m.Decompresses = slices.Contains(all, "zlib") || slices.Contains(all, "mail_compress")
	m.Decrypts = slices.Contains(all, "mail_crypt")
	m.Compressed = m.Decompresses && method != ""
	m.Encrypted = m.Decrypts && v["mail_crypt_save_version"] != "0" && algorithm != ""
}
