package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/maildir"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/program"
	"pillarbox/internal/migrate/mailimport"
)

// checkSite fails if the migration would harm the site. It reads little, so that a refusal comes early.
func (m *migration) checkSite(ctx context.Context) error {
	r := &m.report
	m.local = readLocalDelivery(ctx)
	if m.findServers(ctx); !m.Back {
		if err := m.findLinkedDomains(); err != nil {
			return err
		}
		m.checkDepth()
	}
	m.checkOwner(".")
	if mode := m.closingMode(); mode != 0 {
		m.notice(fmt.Sprintf("%s gets the mode %o, to keep out the same users as %s", m.target, mode, m.source))
	}
	m.checkOutageFilter(ctx)
	if r.Obstacles = append(r.Obstacles, eximObstacles(ctx, m.Src)...); m.DryRun {
		m.linkedFiles = new(sharedFiles)
		return nil
	}
	return m.refusal()
}

// checkDepth examines the source, or each selected directory and account.
func (m *migration) checkDepth() {
	const sample = 200
	tops := slices.Sorted(maps.Keys(m.only))
	if len(tops) == 0 {
		tops = []string{"."}
	}
	for _, d := range m.linked {
		if m.selects(d.rel) {
			tops = append(tops, d.rel)
		}
	}
	var whole []string
	_ = m.walk(func(n node) error { // the survey reports errors
		if n.kind != accountNode || !m.aboveAccounts(n.rel) {
			return nil
		}
		if m.isSharedDir(n.rel) || m.store.IsHashDir(n.rel) || !mailimport.IsHome(m.from(n.rel)) {
			whole = append(whole, m.from(n.rel))
		}
		return nil
	})
	for i, rel := range tops {
		if !m.aboveAccounts(rel) && !mailimport.IsMailRootName(rel) { // an account is judged with its neighbors
			tops[i] = filepath.Dir(rel)
		}
	}
	tops = slices.Compact(tops)
	for _, rel := range tops[:min(len(tops), sample)] {
		if reason := m.Store.DepthMisfit(m.from(rel), m.to(rel), whole...); reason != "" {
			m.list(&m.report.Obstacles, m.to(rel)+": "+cmp.Or(m.layoutAdvice(), reason))
			return
		}
	}
}

// layoutAdvice says how to move a known layout that keeps other files beside the mail. It is "" for others.
func (m *migration) layoutAdvice() string {
	has := func(pattern string) bool {
		found, _ := fs.Glob(os.DirFS(m.source), pattern) // the patterns are well-formed
		return len(found) > 0
	}
	const problem = "the users would not be at the depth of the store's accounts, "
	switch {
	case m.levels(".") != 2:
	case mailimport.HasMaildirParts(m.source) && has("*.*/*/cur"):
		return program.Line(problem+"because this is the mail of a cPanel account; move each domain with: pillarbox migrate --only DOMAIN %s %s", m.source, m.target)
	case has("*/mail/*.*/*/cur"):
		return program.Line(problem+"because these are cPanel accounts; move each domain with: pillarbox migrate --only DOMAIN %s/USER/mail %s", m.source, m.target)
	case has("*/Maildir/cur"):
		return program.Line(problem+"because these are homes; move them whole into a store with --volume-depth 1, "+
			"or only their mail with: pillarbox migrate --only '*/Maildir' %s %s", m.source, m.target)
	}
	return ""
}

// survey counts what is left to move, and fails the accounts that must stay.
func (m *migration) survey(ctx context.Context) error {
	r := &m.report
	err := m.walk(func(n node) (err error) {
		switch n.kind {
		case domainNode:
			if m.checkOwner(n.rel); isLink(m.to(n.rel)) {
				err = fmt.Errorf("%s is a link, so its users are not in the store; remove it while the mail servers use %s", m.to(n.rel), m.source)
				return cmp.Or(m.fail(n.rel, err), fs.SkipDir)
			}
		case accountNode:
			err = m.surveyAccount(ctx, n.rel)
		case movedNode:
			if r.MovedBefore++; !isDir(m.to(n.rel)) {
				err = fmt.Errorf("it links to %s, which is missing; if the account was deleted, remove the link", m.to(n.rel))
			}
		case skippedNode:
			m.notice(n.rel + " stays: it is hidden, or holds no Maildir or dbox")
		case renamedNode:
			r.MovedBefore++
		case fileNode:
		}
		return m.note(ctx, n.rel, err)
	})
	if r.Accounts > 0 {
		m.requireLoadedSettings(ctx)
		m.requireInboxesInHomes(ctx)
	}
	if m.Back && m.Store.Cluster {
		m.checkOtherHosts(ctx)
	} else if m.Kick == "" && m.otherHostsMayUse(m.source) {
		m.notice("if other hosts serve this mail, end their sessions with --kick")
	}
	if err := mailimport.CheckSpace(m.target, r.Bytes); err != nil {
		r.Obstacles = append(r.Obstacles, err.Error())
	}
	return errors.Join(err, m.refusal())
}

// requireAccounts fails for an empty source, in which all moved accounts would seem deleted.
func (m *migration) requireAccounts() error {
	errFound := errors.New("found")
	whole := m.tree
	if m.Delete {
		whole.selection = selection{}
	}
	err := whole.walk(func(n node) error {
		if n.kind == accountNode || n.kind == movedNode || n.kind == renamedNode {
			return errFound
		}
		return nil
	})
	if err == errFound {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("found no account at depth %d in %s; check --only, and that it is mounted", m.levels("."), m.source))
}

func (m *migration) surveyAccount(ctx context.Context, account string) error {
	if m.failed[account] {
		return nil
	}
	dir := resolve(m.from(account))
	if slices.ContainsFunc(m.Held, func(held string) bool { return mountpoint.Within(dir, held) }) {
		return errors.New("a hold refuses the move; see 'pillarbox hold ls', or select other accounts with --only")
	}
	if err := m.local.check(m.users.lookup(ctx, ownerOf(dir)), dir); err != nil {
		return err
	}
	if err := m.checkReaders(account, dir); err != nil {
		return err
	}
	if to := m.to(account); m.DryRun && !leadsTo(to, dir) {
		if err := m.records.begin(account, m.Back, dir, to, stageOf(to)).checkTarget(); err != nil {
			return err
		}
	}
	r := &m.report
	r.Accounts++
	r.Bytes += max(0, m.sizeOf(ctx, account, dir, m.linkedFiles)-m.sizeOf(ctx, "", stageOf(m.to(account)), nil))
	if m.linkedFiles != nil {
		r.HardLinkBytes = m.linkedFiles.extra
	}
	m.Progress(fmt.Sprintf("counting the mail (accounts: %d)", r.Accounts), 0, 0)
	return nil
}

func (m *migration) refusal() error {
	if len(m.report.Obstacles) == 0 || m.Force {
		return nil
	}
	return errors.New("nothing was moved; remove the listed obstacles, or add --force")
}

// sizeOf counts each file of a directory once, and the directories that will move into an account.
// It ignores errors, which the copy reports.
func (m *migration) sizeOf(ctx context.Context, account, dir string, shared *sharedFiles) (bytes int64) {
	counted := map[uint64]bool{}
	_ = walkCurrent(dir, func(path string, d fs.DirEntry) error {
		var st unix.Stat_t
		if d.Type().IsRegular() && unix.Lstat(path, &st) == nil {
			if !counted[st.Ino] {
				bytes += st.Size
			}
			if st.Nlink > 1 {
				shared.note(&st, !counted[st.Ino])
				counted[st.Ino] = true
			}
		}
		if d.Type() == fs.ModeSymlink && account != "" && d.Name() != maildir.DboxAltLink && !m.Back {
			if linked := resolve(path); m.mayFollow(ctx, account, linked) {
				bytes += m.sizeOf(ctx, "", linked, shared)
			}
		}
		return m.pace(ctx, 0)
	})
	return bytes
}
