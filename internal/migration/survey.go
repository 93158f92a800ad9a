package migration

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pillarbox/internal/mailimport"
	"pillarbox/internal/mountpoint"
)

// survey counts what is left to move, and fails if the migration would harm the site.
func (m *migration) survey(ctx context.Context) error {
	r := &m.report
	checkOwner := func(rel string) {
		if reason := mailimport.OwnerMisfit(m.from(rel), m.to(rel)); reason != "" && m.to(rel) != m.Store.Point && len(r.Obstacles) < maxListed {
			r.Obstacles = append(r.Obstacles, m.to(rel)+": "+reason)
		}
	}
	if checkOwner("."); !m.Back {
		for _, n := range m.Store.Misfits(m.Src, m.Dst) {
			r.Obstacles = append(r.Obstacles, n.Path+": "+n.Reason)
		}
	}
	r.Obstacles = append(r.Obstacles, serverObstacles(ctx, m.Src)...)
	if err := m.refusal(); err != nil && !m.DryRun { // before the long walk
		return err
	}
	if m.Kick == "" && m.otherHostsMayUse(m.source) {
		m.notice("if other hosts serve this mail, end their sessions with --kick")
	}
	err := m.walk(func(n node) error {
		switch n.kind {
		case domainNode:
			checkOwner(n.rel)
		case accountNode:
			if slices.ContainsFunc(m.Held, func(dir string) bool { return mountpoint.Within(m.from(n.rel), dir) }) {
				return m.fail(n.rel, errors.New("a hold refuses the move; see 'pillarbox hold ls', or select other accounts with --only"))
			}
			r.Accounts++
			r.Bytes += max(0, m.sizeOf(ctx, m.from(n.rel))-m.sizeOf(ctx, stageOf(m.to(n.rel))))
			m.Progress(fmt.Sprintf("counting the mail (accounts: %d)", r.Accounts), 0, 0)
		case movedNode:
			if r.MovedBefore++; !isDir(m.to(n.rel)) {
				return m.fail(n.rel, fmt.Errorf("it links to %s, which is missing; if the account was deleted, remove the link", m.to(n.rel)))
			}
		case skippedNode:
			m.notice(n.rel + " stays: it is hidden, or holds no Maildir or dbox")
		case renamedNode:
			target, _ := os.Readlink(m.from(n.rel)) // the walk has just read it
			return m.fail(n.rel, fmt.Errorf("only its link was renamed; move %s to %s, and point the link there", target, m.to(n.rel)))
		case fileNode:
		}
		return ctx.Err()
	})
	if err := mailimport.CheckSpace(m.target, r.Bytes); err != nil {
		r.Obstacles = append(r.Obstacles, err.Error())
	}
	if err == nil && r.Accounts+r.MovedBefore+len(r.Failures) == 0 {
		err = fmt.Errorf("found no account at depth %d in %s; check --only, and that it is mounted", m.levels, m.source)
	}
	return errors.Join(err, m.refusal())
}

func (m *migration) refusal() error {
	if len(m.report.Obstacles) == 0 || m.Force {
		return nil
	}
	return errors.New("nothing was moved; remove the listed obstacles, or add --force")
}

// sizeOf counts each file of an account once. It ignores errors, which the copy reports.
func (m *migration) sizeOf(ctx context.Context, account string) (bytes int64) {
	linked := map[uint64]bool{}
	_ = filepath.WalkDir(account, func(path string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err == nil && d.Type().IsRegular() && unix.Lstat(path, &st) == nil && !linked[st.Ino] {
			if bytes += st.Size; st.Nlink > 1 {
				linked[st.Ino] = true
			}
		}
		return m.pace(ctx, 0)
	})
	return bytes
}

var eximDirFilter = regexp.MustCompile(`dsearch[^;\s]*filter=(sub)?dir\b[^\n]*\$`)

// serverObstacles describes the settings of this host's mail servers that would bounce mail.
func serverObstacles(ctx context.Context, src string) (list []string) {
	setting := func(argv ...string) string {
		out, _ := exec.CommandContext(ctx, argv[0], argv[1:]...).Output() // the server need not be installed
		return strings.TrimSpace(string(out))
	}
	exim := setting("exim", "-bP", "config")
	if eximDirFilter.MatchString(exim) {
		list = append(list, "Exim's dsearch with filter=dir would reject the moved users, because it follows no links; remove that filter from the lookup of users")
	}
	if strings.Contains(exim, "dsearch") && isShared(src) {
		list = append(list, "on a shared filesystem, Exim's dsearch can miss an account while it is switched; migrate on the file server, or look users up in a list")
	}
	if setting("postconf", "-h", "home_mailbox") != "" && setting("postconf", "-h", "local_delivery_status_filter") == "$default_delivery_status_filter" {
		list = append(list, "Postfix's local(8) would bounce mail for a closed home; set local_delivery_status_filter as the manual shows")
	}
	return list
}
