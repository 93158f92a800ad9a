// Package migration moves accounts between another filesystem and a store while mail servers use them.
//
// Each account is copied to a hidden directory, closed, brought up to date, and replaced by a
// symbolic link to the copy (switchover.go). Both directions work alike. The links show what has
// moved, so the only state is a record for each switch that is unfinished or unchecked, each
// account's old path (panel.go), and a short history (history.go).
//
// A run concludes the interrupted switches, checks the site, follows the old side's renames and
// deletions, moves the accounts and then the directories that they link to, and finally judges
// whether the old disks are still needed (retire.go), or after a move back the store (back.go).
package migration

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/mailimport"
)

const (
	// maxListed limits the notices of a report, and the failures before a run gives up.
	maxListed = 100
	// fileCost is what examining a file counts against Options.Rate.
	fileCost  = 4 << 10
	rateBurst = 64 << 10
	// NetworkSettle exceeds the time for which an NFS client caches a name.
	NetworkSettle = 65 * time.Second
)

// Options configure Run.
type Options struct {
	Src, Dst string           // the old storage, and a directory of the store; without symbolic links
	Store    mailimport.Store // that holds Dst
	Only     []string         // accounts and domains, as paths or patterns relative to Src; empty: all
	Back     bool
	Held     []string // directories under a hold, whose accounts may not leave
	Workers  int
	Rate     uint64        // bytes per second while an account is in use; 0: unlimited
	Kick     string        // a shell command that ends a user's sessions on other hosts
	Settle   time.Duration // on a shared filesystem, from a switch to the check of the old directory
	DryRun   bool
	Force    bool // despite Report.Obstacles
	Delete   bool // set aside the moved accounts whose links were removed
	Dovecots []*dovecot.Server
	Progress func(step string, done, total int64)
	// BeforeMove is called once the checks have passed, and before any account moves. It may be nil.
	BeforeMove func(context.Context)
	// NeedsBackup reports whether the store's backups lack migrated mail. With moved, it first
	// records that all backups so far do. It may be nil.
	NeedsBackup func(moved bool) (bool, error)
	// ReadBackup fails if a restore cannot read the newest backup. It may be nil.
	ReadBackup func(context.Context) error
	// WriteBackup is called at the end of a run if NeedsBackup says so. It may be nil.
	WriteBackup func(context.Context) error
	// OtherHosts returns the other hosts that mount the store, including those that are down. Only a move back
	// from a cluster needs it.
	OtherHosts func(context.Context) ([]string, error)
}

// Report is the result of Run.
type Report struct {
	Accounts     int      `json:"accounts"` // that were to be moved at the start
	Bytes        int64    `json:"bytes"`    // that those still needed
	Moved        int      `json:"moved"`
	MovedBefore  int      `json:"moved_before"`
	LongestPause float64  `json:"longest_pause_seconds"`
	Obstacles    []string `json:"obstacles,omitempty"`
	Failures     []string `json:"failures,omitempty"`
	Notices      []string `json:"notices,omitempty"`

	// HardLinkBytes is the size of the further copies that hard links between accounts become. Bytes includes it. Only a dry run sets it.
	HardLinkBytes int64 `json:"hard_link_bytes,omitempty"`

	Renamed   int      `json:"renamed,omitempty"`
	Deleted   int      `json:"deleted,omitempty"`
	Remaining []string `json:"remaining,omitempty"` // on the old disks, each with its remedy
	OldPaths  []string `json:"old_paths,omitempty"` // settings of mail servers that must still be changed
	Retire    Verdict  `json:"retire,omitempty"`
	Unmount   Verdict  `json:"unmount,omitempty"` // whether this host can do without the store after a move back
	BackedUp  bool     `json:"backed_up,omitempty"`
}

type migration struct {
	Options
	tree
	records     records
	history     history
	linkedFiles *sharedFiles // nil unless this is a dry run
	limiter     *rate.Limiter
	failed      map[string]bool // by account
	queue       []*earlyCopy

	servers    []*server
	unexamined bool // see unsure
	local      localDelivery
	users      systemUsers

	mu     sync.Mutex // guards copied, the report's lists, and changes of its Moved
	copied int64
	report Report
}

// Run moves the selected accounts. It first finishes or undoes a switch that was interrupted.
// The run has failed if the report lists failures.
func Run(ctx context.Context, opt Options) (_ *Report, err error) {
	m := &migration{Options: opt, failed: map[string]bool{}, users: systemUsers{}, limiter: rate.NewLimiter(rate.Inf, rateBurst)}
	if opt.Rate > 0 {
		m.limiter.SetLimit(rate.Limit(opt.Rate))
	}
	if m.tree, err = newTree(opt); err != nil {
		return &m.report, err
	}
	if !opt.DryRun {
		if m.records, err = openRecords(opt.Src, opt.Dst); err != nil {
			return &m.report, err
		}
		defer func() { err = errors.Join(err, m.records.close()) }()
	}
	if m.history, err = readHistory(opt.Src); err != nil {
		return &m.report, err
	}
	err = m.run(ctx)
	err = errors.Join(err, m.judgeBackups(ctx, err == nil))
	return &m.report, errors.Join(err, m.saveHistory())
}

func (m *migration) run(ctx context.Context) error {
	steps := []func(context.Context) error{m.concludeSwitches, m.checkSite, m.recordPlaces, m.reconcile, m.survey, m.adoptOwner, m.moveAll, m.followLinks, m.checkOldDirectories, m.judge}
	if m.DryRun {
		steps = []func(context.Context) error{m.checkSite, m.reconcile, m.survey, m.announce, m.judge}
	}
	for _, step := range steps {
		err := step(ctx)
		if err := cmp.Or(m.records.checkMounts(), err); err != nil { // an empty mount point causes other errors, or none
			m.report.Retire, m.report.Unmount = "", ""
			return err
		}
	}
	return nil
}

// concludeSwitches continues after a switch that it cannot conclude, so that one account does not block all others.
func (m *migration) concludeSwitches(ctx context.Context) error {
	return m.records.each(func(s *switchover) error { return m.note(ctx, string(s.Account), s.conclude()) })
}

func (m *migration) reconcile(context.Context) error {
	if err := m.requireAccounts(); err != nil && len(m.failed) == 0 {
		return err
	}
	return m.followPanel()
}

func (m *migration) announce(ctx context.Context) error {
	if m.BeforeMove != nil {
		m.BeforeMove(ctx)
	}
	return nil
}

func (m *migration) moveAll(ctx context.Context) error {
	err := m.announce(ctx)
	for before := -1; before < m.report.Moved && err == nil; { // accounts may appear meanwhile
		before = m.report.Moved
		if err = m.walk(func(n node) error { return m.visit(ctx, n) }); err == nil {
			err = m.moveQueued(ctx, 0)
		}
	}
	m.dropQueue()
	return err
}

func (m *migration) visit(ctx context.Context, n node) (err error) {
	if m.failed[n.rel] {
		return fs.SkipDir
	}
	if n.kind == movedNode || n.kind == skippedNode {
		return ctx.Err()
	}
	switch err = m.records.checkMounts(); {
	case err != nil:
		return err
	case n.kind == accountNode && m.copiesEarly(n.rel):
		m.queue = append(m.queue, m.beginCopy(ctx, n.rel))
		return m.moveQueued(ctx, maxAhead)
	case n.kind == accountNode:
		err = m.move(ctx, n.rel, time.Time{})
	case n.kind == domainNode && !m.Back:
		err = m.makeParents(n.rel)
	case n.kind == fileNode:
		err = m.copyFile(n.rel)
	}
	return m.note(ctx, n.rel, err)
}

// note passes an error to fail, unless it is nil or the run was cancelled.
func (m *migration) note(ctx context.Context, account string, err error) error {
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return m.fail(account, err)
}

// fail lists a failure, and returns an error if the run should end.
func (m *migration) fail(account string, err error) error {
	m.failed[account] = true
	m.list(&m.report.Failures, account+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
	hopeless := slices.ContainsFunc([]error{unix.ENOSPC, unix.ENOTCONN, errUnmounted, errLockedOut}, func(e error) bool { return errors.Is(err, e) })
	if hopeless || len(m.failed) >= maxListed {
		return errors.New("the migration has stopped; fix the listed failures, and repeat the command")
	}
	return nil
}

// list adds an entry to a list of the report, unless that has it or is full.
func (m *migration) list(list *[]string, text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(*list) < maxListed && !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
}

func (m *migration) notice(text string) { m.list(&m.report.Notices, text) }
