package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"pillarbox/internal/mailserver/dovecot"
)

// userLookups bounds the names that are tried, because some accounts may have no user.
const userLookups = 5

// sampleUsers returns the settings that apply to the users of some accounts, according to the running Dovecot.
func (h *Host) sampleUsers(ctx context.Context, d *dovecot.Settings, r *Result) (users []*dovecot.Settings) {
	cause := errors.New("the store has no account to look up")
	for _, m := range h.mounts {
		accounts, err := m.accounts()
		if err != nil {
			cause = err
		}
		for _, account := range accounts[:min(userLookups, len(accounts))] {
			name := dovecot.GuessUser(strings.TrimPrefix(account, m.point+"/"))
			if strings.ContainsAny(name, "*?") { // doveadm would list all matching users
				continue
			}
			var user *dovecot.Settings
			if user, cause = d.ForUser(ctx, name); cause == nil {
				users = append(users, user)
			}
		}
	}
	if len(users) > 0 {
		r.examined("userdb entries sampled: %d", len(users))
		return users
	}
	r.failed(fmt.Errorf("the userdb %s can override paths, but %w", d.Lookups()[0], cause))
	return []*dovecot.Settings{d}
}
