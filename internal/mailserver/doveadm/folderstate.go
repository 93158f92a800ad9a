package doveadm

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/mailserver/dovecot"
)

// FolderState changes whenever a folder gains or loses a message.
type FolderState struct {
	Name     string      `json:"mailbox"`
	GUID     string      `json:"guid"`
	UIDNext  json.Number `json:"uidnext"`
	Messages json.Number `json:"messages"`
}

// Count returns the number of messages.
func (s FolderState) Count() int64 { return number(s.Messages) }

// FolderStates returns the states of some folders by name, and fails if one of them is missing.
func (u *User) FolderStates(ctx context.Context, names []string) (map[string]FolderState, error) {
	if len(names) == 0 {
		return nil, nil
	}
	var out bytes.Buffer
	if err := u.run(ctx, &out, "json", "mailbox status", append([]string{"guid uidnext messages"}, names...)...); err != nil {
		return nil, err
	}
	var rows []FolderState
	if err := json.Unmarshal(out.Bytes(), &rows); err != nil {
		return nil, fmt.Errorf("doveadm mailbox status: %w", err)
	}
	states := map[string]FolderState{}
	for _, s := range rows {
		states[s.Name] = s
	}
	for _, name := range names {
		if states[name].Messages == "" {
			return nil, fmt.Errorf("doveadm shows no status for the folder %q", name)
		}
	}
	return states, nil
}

// FolderAt returns the name of the user's own folder that has a directory, or "".
func (u *User) FolderAt(ctx context.Context, dir string) (string, error) {
	if u.IsDbox() && !isDbox(dir) && u.Layout != dovecot.Indexed {
		dir = filepath.Join(dir, maildir.DboxMails)
	}
	if u.Layout == dovecot.Indexed { // a name that is only a parent has no path
		folders, err := u.Folders(ctx)
		if err != nil {
			return "", err
		}
		u.names = nil
		for _, f := range folders {
			u.names = append(u.names, f.Name)
		}
	}
	name, err := u.nameOf(ctx, dir)
	if name == "" || !u.isOwn(name) {
		return "", err
	}
	return name, err
}
