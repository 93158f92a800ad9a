package dovecot

import (
	"maps"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
)

// DefaultSieve returns the places of a user's scripts if no setting names them.
func DefaultSieve(home string) []string {
	m := &Mailbox{Home: home}
	m.setSieve(nil)
	return m.Sieve
}

// placeOptions are the parts of a location that name places, apart from those of a Mailbox. They hold nothing that a reader needs.
var placeOptions = []string{"INDEXPVT", "INDEXCACHE", "VOLATILEDIR"}

// ForReading returns the overrides with which doveadm reads a user's own mail in the directories of m, which may be those of a copy.
// Of the plugins, they keep only those that reading may need. The others would take a copy for the live mail.
func (d *Settings) ForReading(fields []Field, m *Mailbox) (overrides []string) {
	v, filtered := d.valuesFor(fields)
	own, others := v.namespaces()
	location := map[string]string{}
	for name, o := range v.location(own) {
		location[name] = o.value
	}
	location["driver"], location["path"] = m.Format, m.Root
	location["INDEX"], location["CONTROL"], location["ALT"] = m.Index, m.Control, m.Alt
	if location["INBOX"] != "" {
		location["INBOX"] = strings.TrimSuffix(m.Inbox, "/"+maildir.DboxMails)
	}
	if strings.ContainsAny(location["LISTINDEX"], "/%") {
		location["LISTINDEX"] = defaultListIndex
	}
	for _, name := range placeOptions {
		location[name] = ""
	}
	if m.Index == "" {
		delete(location, "ITERINDEX")
	}
	if m.Version == "2.3" {
		overrides = locationOverrides23(own, location)
	} else {
		overrides = locationOverrides24(own, location, m.Attachments)
	}
	if m.Version == "2.3" && m.Attachments != "" {
		overrides = append(overrides, "mail_attachment_dir="+literal(m.Attachments))
	}
	for _, name := range others {
		if kind := v["namespace/"+name+"/type"]; kind != "" && kind != "private" || v.location(name)["driver"].value == "virtual" {
			overrides = append(overrides, "namespace/"+name+"/disabled=yes")
		}
	}
	plugins := slices.Concat(v.plugins(), filtered["protocol doveadm"].plugins())
	slices.Sort(plugins)
	plugins = slices.DeleteFunc(slices.Compact(plugins), func(name string) bool {
		return slices.Contains(harmlessPlugins, name) || name == "mail_crypt_acl"
	})
	return append(overrides, "mail_home="+literal(m.Home), "mail_plugins="+strings.Join(plugins, " "))
}

// literal keeps Dovecot from expanding a part of a path.
func literal(path string) string { return strings.ReplaceAll(path, "%", "%%") }

func isPlace(option string) bool {
	return slices.Contains([]string{"path", "INDEX", "CONTROL", "ALT", "INBOX"}, option)
}

func locationOverrides23(namespace string, location map[string]string) []string {
	escaped := func(path string) string { return strings.ReplaceAll(literal(path), ":", "::") }
	text := location["driver"] + ":" + escaped(location["path"])
	for _, name := range slices.Sorted(maps.Keys(location)) {
		switch value := location[name]; {
		case name == "driver" || name == "path" || value == "":
		case isPlace(name):
			text += ":" + name + "=" + escaped(value)
		case value == "yes":
			text += ":" + name
		default:
			text += ":" + name + "=" + value
		}
	}
	if namespace == "" {
		return []string{"mail_location=" + text}
	}
	return []string{"mail_location=" + text, "namespace/" + namespace + "/location=" + text}
}

func locationOverrides24(namespace string, location map[string]string, attachments string) (overrides []string) {
	prefix := ""
	if namespace != "" {
		prefix = "namespace/" + namespace + "/"
	}
	for _, setting := range slices.Sorted(maps.Keys(locationOptions)) {
		name := locationOptions[setting]
		value, set := location[name]
		if isPlace(name) {
			value = literal(value)
		}
		if set {
			overrides = append(overrides, prefix+setting+"="+value)
		}
	}
	if attachments != "" {
		overrides = append(overrides, "mail_ext_attachment_path="+literal(attachments))
	}
	return overrides
}
