package doveadm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Folder is one of a user's own folders.
type Folder struct {
	Name   string   // as Dovecot shows it
	Levels []string // without the namespace's prefix
	State  FolderState
}

// FolderState changes whenever a folder gains or loses a message.
type FolderState struct {
	GUID              string
	UIDNext, Messages int64
}

// namespaceOf returns the type of the other namespace that has a name, or "" for that of the inbox.
func (u *User) namespaceOf(name string) string {
	for _, ns := range u.Shared {
		prefix := ns.Prefix
		if i := strings.IndexAny(prefix, "%$"); i >= 0 {
			prefix = prefix[:i]
		}
		isLonger := len(prefix) > len(u.Prefix) || !strings.HasPrefix(name, u.Prefix)
		if name != "INBOX" && isLonger && strings.HasPrefix(name+u.Separator, prefix) {
			return ns.Type
		}
	}
	return ""
}

// isOwn excludes the folders of shared, public and virtual namespaces.
func (u *User) isOwn(name string) bool {
	kind := u.namespaceOf(name)
	return kind == "" || kind == "private"
}

// Levels splits a folder's name, without the namespace's prefix.
func (u *User) Levels(name string) []string {
	return strings.Split(strings.TrimPrefix(name, u.Prefix), u.Separator)
}

// maxFolderLists limits how often Folders begins again.
const maxFolderLists = 5

// Folders lists the user's own folders that can hold mail, at and below the one with some levels.
//
// Dovecot also lists mere levels of other names, and gives them no state. Nor has a folder one
// that the user has just renamed. So a name without a state is left out only if the list has not changed.
func (u *User) Folders(ctx context.Context, below []string) ([]Folder, error) {
	if !u.HasMail() {
		return nil, nil
	}
	var folders []Folder
	var previous []string
	for i := range maxFolderLists {
		names, err := u.ownNames(ctx, below)
		if err != nil {
			return nil, err
		}
		if i > 0 && slices.Equal(names, previous) {
			return folders, nil
		}
		if folders, err = u.withStates(ctx, names); err != nil || len(folders) == len(names) {
			return folders, err
		}
		previous = names
	}
	return nil, errors.New("the user keeps renaming folders; repeat the command later")
}

// ownNames returns the sorted names at and below the one with some levels.
func (u *User) ownNames(ctx context.Context, below []string) (names []string, _ error) {
	rows, err := u.Run(ctx, "mailbox list")
	for _, r := range rows {
		levels := u.Levels(r.Folder)
		if u.isOwn(r.Folder) && slices.Equal(levels[:min(len(levels), len(below))], below) {
			names = append(names, r.Folder)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// withStates returns the folders among some names.
func (u *User) withStates(ctx context.Context, names []string) (folders []Folder, _ error) {
	states, err := u.states(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		state, known := states[name]
		isParent := func(other string) bool { return strings.HasPrefix(other, name+u.Separator) }
		if !known && (name == "INBOX" || !slices.ContainsFunc(names, isParent)) { // a batch skips a folder that Dovecot has yet to create
			if state, err = u.state(ctx, name); err != nil {
				return nil, err
			}
		}
		// With the prefix INBOX, the level INBOX.INBOX opens the inbox.
		repeatsInbox := name != "INBOX" && name == u.Prefix+"INBOX" && state.GUID == states["INBOX"].GUID
		if state.GUID != "" && !repeatsInbox {
			folders = append(folders, Folder{name, u.Levels(name), state})
		}
	}
	return folders, nil
}

// states returns the states of those names that are folders.
func (u *User) states(ctx context.Context, names ...string) (map[string]FolderState, error) {
	states := map[string]FolderState{}
	if len(names) == 0 {
		return states, nil
	}
	rows, err := u.Run(ctx, "mailbox status", append([]string{"guid uidnext messages"}, names...)...)
	if exitCode(err) == exitNoFolder && len(names) == 1 {
		return states, nil
	} else if exitCode(err) == exitNoFolder { // one has gone while doveadm ran
		return u.statesOneByOne(ctx, names)
	}
	for _, r := range rows {
		states[r.Folder] = FolderState{r.GUID, number(r.UIDNext), number(r.Messages)}
	}
	return states, err
}

func (u *User) statesOneByOne(ctx context.Context, names []string) (_ map[string]FolderState, err error) {
	states := map[string]FolderState{}
	for _, name := range names {
		if states[name], err = u.state(ctx, name); err != nil {
			return nil, err
		}
	}
	return states, nil
}

// state returns the zero value if the user lacks a folder.
func (u *User) state(ctx context.Context, name string) (FolderState, error) {
	states, err := u.states(ctx, name)
	return states[name], err
}

// SpecialFolders returns one folder for each attribute such as \Sent. Of several, it prefers one that the user has, and that is no alias.
func (u *User) SpecialFolders(ctx context.Context) (map[string]string, error) {
	chosen := map[string]string{}
	for use, names := range u.SpecialUse {
		chosen[use] = names[0]
		if len(names) == 1 || !u.HasMail() {
			continue
		}
		for _, name := range names {
			rows, err := u.Run(ctx, "mailbox path -t dir", name)
			if err != nil && exitCode(err) != exitNoFolder {
				return nil, err
			}
			if len(rows) == 1 && isDirectory(rows[0].Path) {
				chosen[use] = name
				break
			}
		}
	}
	return chosen, nil
}

func isDirectory(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func (u *User) nextUID(ctx context.Context, folder string) (uint32, error) {
	state, err := u.state(ctx, folder)
	return uint32(state.UIDNext), err
}

// FolderName returns Dovecot's name for one of the user's own folders, which need not exist.
func (u *User) FolderName(levels []string) (string, error) {
	if len(levels) == 1 && strings.EqualFold(levels[0], "INBOX") {
		return "INBOX", nil
	}
	if len(levels) > 1 && strings.EqualFold(levels[0], "INBOX") {
		levels = slices.Concat([]string{"INBOX"}, levels[1:])
	}
	name := u.Prefix + strings.Join(levels, u.Separator)
	for _, level := range levels {
		isText := utf8.ValidString(level) && !strings.ContainsFunc(level, unicode.IsControl)
		if !isText || slices.Contains([]string{"", ".", ".."}, level) {
			return "", fmt.Errorf("%q is not a valid name for a folder", name)
		}
		if i := strings.IndexAny(level, u.Reserved()); i >= 0 {
			return "", fmt.Errorf("folder %q: Dovecot's settings do not allow %q within a name", name, level[i])
		}
	}
	if kind := u.namespaceOf(name); kind != "" {
		return "", fmt.Errorf("folder %q: the name belongs to another of Dovecot's namespaces, which is %s", name, kind)
	}
	return name, nil
}

// CreateFolder creates a missing folder, and subscribes to it. For INBOX, it creates the home and the mail location.
func (u *User) CreateFolder(ctx context.Context, name string) error {
	_, err := u.ensureFolder(ctx, name)
	return err
}

// ensureFolder returns the folder's next UID.
func (u *User) ensureFolder(ctx context.Context, name string) (uint32, error) {
	next, err := u.nextUID(ctx, name) // Dovecot creates the inbox when it first opens it
	if err != nil || next > 0 {
		return next, err
	}
	u.names = nil
	_, created := u.Run(ctx, "mailbox create -s", name)
	if next, err = u.nextUID(ctx, name); err != nil || next > 0 { // the user may have been faster
		return next, err
	} else if created != nil {
		return 0, created
	}
	return 0, fmt.Errorf("after 'doveadm mailbox create', Dovecot does not show the folder %q", name)
}
