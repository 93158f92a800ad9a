package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// userLookups bounds the names that are tried, because some accounts may have no user.
const userLookups = 5

// sampleUser returns the settings that apply to the user of some account, according to the running Dovecot.
func (h *Host) sampleUser(ctx context.Context, d *dovecotSettings, r *Result) *dovecotSettings {
	cause := errors.New("the store has no account to look up")
	for _, m := range h.mounts {
		accounts, err := m.accounts()
		if err != nil {
			cause = err
		}
		for _, account := range accounts[:min(userLookups, len(accounts))] {
			name := userOf(strings.TrimPrefix(account, m.point+"/"))
			if strings.ContainsAny(name, "*?") { // doveadm would list all matching users
				continue
			}
			var entry string
			if entry, cause = output(ctx, "doveadm", "user", "-u", "--", name); cause == nil {
				r.examined("the userdb entry of %s", name)
				return d.withUser(entry)
			}
		}
	}
	r.failed(fmt.Errorf("the userdb %s can override paths, but %w", d.lookups()[0], cause))
	return d
}

// userOf guesses a login name from the path of a home in the store.
func userOf(home string) string {
	names := strings.Split(home, "/")
	user, above := names[len(names)-1], names[:len(names)-1]
	if i := slices.IndexFunc(above, func(name string) bool { return strings.Contains(name, ".") }); i >= 0 && !strings.Contains(user, "@") {
		return user + "@" + above[i]
	}
	return user
}

// withUser replaces the userdbs by the output of doveadm user -u.
func (d *dovecotSettings) withUser(entry string) *dovecotSettings {
	list := slices.DeleteFunc(slices.Clone(d.list), func(s dovecotSetting) bool { return s.inside("userdb") })
	for line := range strings.Lines(entry) {
		name, value, _ := strings.Cut(line, ":")
		field := dovecotSetting{[]string{"userdb"}, strings.TrimSpace(name), strings.TrimSpace(value)}
		overridden := func(s dovecotSetting) bool {
			return !s.inside("namespace") && (s.name == field.name || s.name == "mail_location" && field.name == "mail")
		}
		list = append(slices.DeleteFunc(list, overridden), field)
	}
	return &dovecotSettings{version: d.version, file: d.file, list: list}
}
