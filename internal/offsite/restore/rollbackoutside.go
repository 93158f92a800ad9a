package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/merge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailrestore/rehearsal"
	"pillarbox/internal/mailrestore/rollback"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

// noteUnasked is for a dry run in an account that Dovecot cannot open yet.
const noteUnasked = "the plan lacks the Sieve scripts and shared folders of accounts with wrong owners or modes"

// outside has the places on the mount in which Dovecot keeps the users' data, apart from their accounts.
// They are in other volumes of the source, so they follow all accounts.
type outside struct {
	settings []outsideSetting
	accounts []string // with more of a user's folders
}

// outsideSetting is an argument of snapshot.Scripts.Revert.
type outsideSetting struct {
	path  string
	owner snapshot.OwnerChange
}

func (o *outside) join(part outside) {
	o.settings, o.accounts = append(o.settings, part.settings...), append(o.accounts, part.accounts...)
}

// finishUser follows the rollback of an account, and does the work for which only Dovecot has the facts.
func (m *merger) finishUser(ctx context.Context, a *rollback.Account) error {
	u, err := a.User(ctx)
	isLockedOut := m.DryRun && a.Result.OwnersChanged
	switch {
	case err != nil && isLockedOut:
		m.seq.Note(noteUnasked)
		return nil
	case err != nil:
		return fmt.Errorf("the files are rolled back, but Dovecot cannot open the account, or say where its Sieve scripts are: %w", err)
	case u == nil:
		return m.finishStopped(a, m.seq.StoppedMailbox(ctx, a.Snapshot.Path))
	}
	if err := errors.Join(checkEntrances(ctx, a.Mount, u), m.findOutside(a, u.Mailbox)); err != nil {
		return err
	}
	if isLockedOut {
		m.seq.Note(noteUnasked)
		return nil
	} else if !u.HasMail() { // the questions would create it
		return nil
	}
	return errors.Join(m.updateSharingMap(ctx, a, u), m.reportShares(ctx, u))
}

// finishStopped is finishUser without a running Dovecot. The mailbox is nil if no Dovecot concerns the account.
func (m *merger) finishStopped(a *rollback.Account, u *dovecot.Mailbox) error {
	if u == nil {
		return nil
	}
	hasVariables := slices.ContainsFunc(u.Sieve, func(path string) bool { return strings.Contains(path, "%") })
	if hasVariables && !m.Rollback.KeepSettings {
		return errors.New("the files are rolled back, but only a running Dovecot can say where the Sieve scripts are; start it, and repeat the command")
	} else if err := m.findOutside(a, u); err != nil {
		return err
	}
	if u.SharingMap != "" && changesRights(a) {
		return errors.New("the files are rolled back, but only a running Dovecot can update its map of shared folders; start it, and repeat the command")
	} else if slices.ContainsFunc(u.Shared, dovecot.Namespace.IsShared) {
		m.seq.Note("Dovecot does not run, so the shared folders that the users may change are not listed")
	}
	return nil
}

func changesRights(a *rollback.Account) bool {
	return slices.ContainsFunc(a.Result.Changes, func(c snapshot.Change) bool { return maildir.HasRole(filepath.Base(c.Path), maildir.Rights) })
}

// checkEntrances fails if a directory that the rollback has not reverted keeps Dovecot out. It does not know the user's other groups.
func checkEntrances(ctx context.Context, m *merge.Mount, u *doveadm.User) error {
	live := m.NewProbe(ctx)
	for _, path := range append([]string{u.Root, u.Index}, u.Sieve...) {
		for dir := path; u.UID != 0 && path != "" && mountpoint.Within(dir, m.Root()); dir = filepath.Dir(dir) {
			a, search := live.Stat(dir), uint32(0o011)
			if a.Uid == u.UID {
				search = 0o100
			}
			if a.IsDir() && a.Mode&search == 0 {
				return fmt.Errorf("the user ID %d, with which Dovecot reads the mail, cannot enter %q, which has the owner %d and the mode %o; correct those, or roll back that path", u.UID, dir, a.Uid, a.Mode&0o7777)
			} else if dir == m.Root() {
				break
			}
		}
	}
	return live.Err()
}

// findOutside notes the user's other places for rollBackOutside, and examines those that it cannot revert.
func (m *merger) findOutside(a *rollback.Account, u *dovecot.Mailbox) error {
	s, root := a.Snapshot, m.Mount.Root()
	keptItsName := s.Owner.Path == s.Path
	for _, ns := range u.Shared {
		if ns.Type != "private" || !filepath.IsAbs(ns.Path) {
			continue
		}
		path, err := mountpoint.Resolve(ns.Path)
		if err != nil {
			return err
		}
		switch account := onmount.AccountOf(path); {
		case mountpoint.Within(path, m.Mount.Path):
		case mountpoint.Within(path, root) && namesUser(filepath.Base(account), u.User):
			m.outside.accounts = append(m.outside.accounts, account)
		default:
			m.reportChangedMail(path, "the user has these folders outside an account of their own")
		}
	}
	if m.Rollback.KeepSettings {
		return nil
	}
	if u.SieveDriver != "" {
		reason := fmt.Sprintf("Dovecot keeps the Sieve scripts with the driver %q; check them yourself", u.SieveDriver)
		m.report.change(snapshot.Change{Action: snapshot.Unverified, Path: s.Path, Error: reason})
	}
	paths, err := settingsOf(u)
	for _, path := range paths {
		var why string
		switch {
		case mountpoint.Within(path, s.Path):
			continue
		case !mountpoint.Within(path, root):
			why = "it is not on the mount"
		case !namesUser(strings.TrimPrefix(path, root), u.User):
			why = "it may belong to other users too"
		case !keptItsName:
			why = "the account was renamed"
		default:
			m.outside.settings = append(m.outside.settings, outsideSetting{path, s.Rewind.Owner})
			continue
		}
		m.reportChangedSettings(path, why)
	}
	return err
}

// settingsOf returns the user's home and Sieve paths. It follows the links to directories, and not the link to the active script.
func settingsOf(u *dovecot.Mailbox) (paths []string, _ error) {
	for _, path := range append([]string{u.Home}, u.Sieve...) {
		if !filepath.IsAbs(path) {
			continue
		}
		name := ""
		if info, err := os.Stat(path); err != nil || !info.IsDir() {
			path, name = filepath.Split(path)
		}
		dir, err := mountpoint.Resolve(path)
		if err != nil {
			return nil, err
		}
		paths = append(paths, filepath.Join(dir, name))
	}
	return paths, nil
}

// namesUser reports whether a level of a path is named after a user, perhaps with an extension.
func namesUser(path, user string) bool {
	local, _, _ := strings.Cut(user, "@")
	return slices.ContainsFunc(strings.Split(path, "/"), func(name string) bool {
		script := strings.TrimSuffix(name, dovecot.ScriptSuffix)
		return script == user || script == local || dovecot.GuessUser(name) == local
	})
}

// reportChangedSettings is reportChanged for a path and the settings in it. Only the directory's own ctime shows a deletion.
func (m *merger) reportChangedSettings(dir, why string) {
	m.reportChanged(dir, why)
	entries, err := os.ReadDir(dir)
	if err != nil && !onmount.IsMissing(err) {
		m.report.fail(dir, err)
	}
	for _, e := range entries {
		if snapshot.IsSetting(e.Name()) && !maildir.IsCompiledSieve(e.Name()) {
			m.reportChanged(filepath.Join(dir, e.Name()), why)
		}
	}
}

// reportChangedMail names the first folder or message that has changed.
func (m *merger) reportChangedMail(top, why string) {
	err := filepath.WalkDir(top, func(path string, e fs.DirEntry, err error) error {
		holdsMail := maildir.IsMessagePath(path) || maildir.IsDboxFile(path) || filepath.Base(path) == maildir.IndexLogFile
		isFolderOrMail := err == nil && (e.IsDir() || holdsMail)
		if (path == top || isFolderOrMail) && m.reportChanged(path, why) {
			return filepath.SkipAll
		} else if onmount.IsMissing(err) {
			return nil
		}
		return err
	})
	if err != nil {
		m.report.fail(top, err)
	}
}

// reportChanged names a file that the rollback cannot revert, unless its ctime shows that there is no need.
// For a missing file, the nearest directory above it must show that.
func (m *merger) reportChanged(path, why string) (changed bool) {
	finding := "it has changed"
	a, err := onmount.Lstat(path)
	if a.IsDir() {
		finding = "files in it were added or deleted"
	}
	for dir := path; onmount.IsMissing(err) && dir != filepath.Dir(dir); {
		finding, dir = "it may have been deleted", filepath.Dir(dir)
		a, err = onmount.Lstat(dir)
	}
	switch {
	case err != nil:
		m.report.fail(path, err)
	case a.Ctime > m.r.result.AsOf.UnixNano():
		m.report.change(snapshot.Change{Action: snapshot.Unverified, Path: path, Error: finding + "; that was not reverted, because " + why})
		return true
	}
	return false
}

// updateSharingMap runs also without a change of rights, because an earlier rollback may have been interrupted.
func (m *merger) updateSharingMap(ctx context.Context, a *rollback.Account, u *doveadm.User) error {
	if m.DryRun || u.SharingMap == "" {
		return nil
	}
	err := m.Mount.ResetRightsList(ctx, u.Root)
	if err == nil {
		err = u.UpdateSharingMap(ctx)
	}
	if err == nil || errors.Is(err, doveadm.ErrNoACL) && !changesRights(a) {
		return nil
	}
	return fmt.Errorf("update Dovecot's map of shared folders: %w", err)
}

func (m *merger) reportShares(ctx context.Context, u *doveadm.User) error {
	dirs, err := u.ChangeableShares(ctx)
	if err != nil {
		return fmt.Errorf("list the shared folders that the user may change: %w", err)
	}
	for _, dir := range dirs {
		if !mountpoint.Within(dir, m.Mount.Path) {
			m.report.change(snapshot.Change{Action: snapshot.Shared, Path: dir})
		}
	}
	return nil
}

// rollBackOutside follows all selected accounts.
func (m *merger) rollBackOutside(ctx context.Context, s *source) error {
	for _, account := range slices.Compact(slices.Sorted(slices.Values(m.outside.accounts))) {
		part, target, mount := m.fork(), *m.MergeTarget, *m.Mount
		mount.Path, target.Mount = account, &mount
		part.MergeTarget, part.locator = &target, locator{mount: &mount}
		entries, err := part.r.entriesFor(ctx, s, &mount)
		if err == nil {
			err = part.mergeAll(ctx, s, entries, func() {})
		}
		m.join(part)
		if err != nil && !errors.Is(err, errNoSuchPath) { // an account that was created since stays as it is
			m.report.fail(account, err)
		}
	}
	if len(m.outside.settings) == 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return m.revertOutsideSettings(ctx, s)
}

func (m *merger) revertOutsideSettings(ctx context.Context, s *source) error {
	m.r.step("reverting Sieve scripts")
	root, err := m.r.readRoot(ctx, s)
	if err != nil {
		return err
	}
	var volumes []rootEntry
	byVolume := map[rootEntry][]outsideSetting{}
	for _, setting := range m.outside.settings {
		top, err := volumeOf(root, strings.TrimPrefix(setting.path, m.Mount.Root()))
		if err != nil {
			return err
		} else if byVolume[top] == nil {
			volumes = append(volumes, top)
		}
		byVolume[top] = append(byVolume[top], setting)
	}
	live := m.Mount
	if m.DryRun {
		live = rehearsal.Of(live)
	}
	return m.r.eachEntry(ctx, s, volumes, func(rd *reader, top rootEntry) error {
		unreadable := rd.checkRestorable(ctx, top)
		for _, setting := range byVolume[top] {
			scripts := snapshot.Scripts{Mount: live, From: direct.Source{FS: rd.fs, Fetch: rd.fetch}, Owner: setting.owner, Report: m.report.change}
			err := unreadable
			if err == nil {
				err = scripts.Revert(ctx, setting.path)
			}
			if err != nil {
				m.report.fail(setting.path, err)
			}
		}
		return context.Cause(ctx)
	})
}

// volumeOf returns the account that had a path of the store, or else the root volume.
func volumeOf(root volume.View, path string) (rootEntry, error) {
	top := rootEntry{path: "/", ino: objstore.VolumeRoot(objstore.RootVolume)}
	at := top
	for name := range strings.FieldsFuncSeq(path, func(c rune) bool { return c == '/' }) {
		e, err := volume.Lookup(root, at.ino, name)
		if errors.Is(err, objstore.NotFound) || errors.Is(err, objstore.NotDir) {
			break
		} else if err != nil {
			return top, err
		}
		at = rootEntry{path: filepath.Join(at.path, name), ino: e.Ino}
		if at.ino.IsVolumeRoot() {
			return at, nil
		}
	}
	return top, nil
}
