package doveadm

import (
	"context"
	"errors"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailserver/dovecot"
)

// ErrNoACL means that doveadm lacks the plugin for rights.
var ErrNoACL = errors.New("doveadm does not load the plugin acl; add it to the global mail_plugins")

// UpdateSharingMap makes Dovecot's map of who shares with whom follow the ACL files of the user's folders.
func (u *User) UpdateSharingMap(ctx context.Context) error {
	_, err := u.Run(ctx, "acl recalc")
	if lacksPlugin(err) {
		return ErrNoACL
	}
	return err
}

// ChangeableShares returns the directories of the shared and public folders that the user may change.
func (u *User) ChangeableShares(ctx context.Context) (dirs []string, _ error) {
	if !slices.ContainsFunc(u.Shared, dovecot.Namespace.IsShared) {
		return nil, nil
	}
	names, err := u.folders(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !u.isShare(name) }) {
		changeable, err := u.mayChange(ctx, name)
		if err != nil {
			return nil, err
		} else if !changeable {
			continue
		}
		dir, err := u.dirOf(ctx, name)
		if err != nil {
			return nil, err
		} else if dir != "" && exists(dir) {
			dirs = append(dirs, strings.TrimSuffix(dir, "/"+maildir.DboxMails))
		}
	}
	return dirs, nil
}

// isShare goes by the part of a prefix that precedes its variables.
func (u *User) isShare(folder string) bool {
	return slices.ContainsFunc(u.Shared, func(ns dovecot.Namespace) bool {
		prefix := ns.Prefix[:strings.IndexAny(ns.Prefix+"%", "%$")]
		if prefix == "" {
			isOwn := folder == "INBOX" || u.Prefix != "" && strings.HasPrefix(folder, u.Prefix)
			return ns.IsShared() && !isOwn
		}
		return ns.IsShared() && strings.HasPrefix(folder+u.Separator, prefix)
	})
}

// mayChange is true for every folder if there are no ACLs.
func (u *User) mayChange(ctx context.Context, folder string) (bool, error) {
	rows, err := u.Run(ctx, "acl rights", folder)
	switch {
	case lacksPlugin(err):
		return true, nil
	case exitCode(err) == exitNoFolder: // a mere level of other names
		return false, nil
	case err != nil || len(rows) == 0:
		return false, err
	}
	return slices.ContainsFunc(strings.Fields(rows[0].Rights), func(right string) bool { return right != "lookup" && right != "read" }), nil
}
