// Package migration moves accounts between another filesystem and a store while mail servers use them.
//
// Each account is copied to a hidden directory, closed, brought up to date, and replaced by a
// symbolic link to the copy. Both directions work alike. The links show what has moved, so the
// only state is a record for each switch that is unfinished or unchecked.
package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"pillarbox/internal/mailimport"
	"pillarbox/internal/mountpoint"
	"pillarbox/internal/wait"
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
	Only     []string         // accounts and domains, relative to Src; empty: all
	Back     bool
	Held     []string // directories under a hold, whose accounts may not leave
	Workers  int
	Rate     uint64        // bytes per second while an account is in use; 0: unlimited
	Kick     string        // a shell command that ends a user's sessions on other hosts
	Settle   time.Duration // on a shared filesystem, from a switch to the check of the old directory
	DryRun   bool
	Force    bool // despite Report.Obstacles
	Progress func(step string, done, total int64)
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
}

type migration struct {
	Options
	tree
	records records
	limiter *rate.Limiter
	failed  map[string]bool // by account
	began   time.Time       // of the copy

	mu     sync.Mutex // guards copied and report.Notices
	copied int64
	report Report
}

// Run moves the selected accounts. It first finishes or undoes a switch that was interrupted.
// The run has failed if the report lists failures.
func Run(ctx context.Context, opt Options) (_ *Report, err error) {
	m := &migration{Options: opt, failed: map[string]bool{}, limiter: rate.NewLimiter(rate.Inf, rateBurst)}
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
		if err := m.records.each(func(s *switchover) error { return s.conclude() }); err != nil {
			return &m.report, err
		}
	}
	if err := m.survey(ctx); err != nil || opt.DryRun {
		return &m.report, err
	}
	m.began = time.Now()
	for before := -1; before < m.report.Moved && err == nil; { // accounts may appear meanwhile
		before = m.report.Moved
		err = m.walk(func(n node) error { return m.visit(ctx, n) })
	}
	if err == nil {
		err = m.records.each(func(s *switchover) error { return m.checkOld(ctx, s) })
	}
	return &m.report, err
}

func (m *migration) visit(ctx context.Context, n node) (err error) {
	switch {
	case m.failed[n.rel]:
	case n.kind == accountNode:
		err = m.move(ctx, n.rel)
	case n.kind == domainNode && !m.Back:
		err = m.makeParents(n.rel)
	case n.kind == fileNode:
		err = m.copyFile(n.rel)
	}
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return m.fail(n.rel, err)
}

// fail lists a failure, and returns an error if the run should end.
func (m *migration) fail(account string, err error) error {
	m.failed[account] = true
	m.report.Failures = append(m.report.Failures, account+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
	if len(m.failed) >= maxListed || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.ENOTCONN) {
		return errors.New("the migration has stopped; fix the listed failures, and repeat the command")
	}
	return nil
}

func (m *migration) notice(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.report.Notices) < maxListed && !slices.Contains(m.report.Notices, text) {
		m.report.Notices = append(m.report.Notices, text)
	}
}

func (m *migration) refused(name string) {
	m.notice("the destination does not accept the attribute " + name)
}

// makeParents creates a directory above the accounts, and those above it.
func (m *migration) makeParents(rel string) error {
	if _, err := os.Stat(m.to(rel)); !errors.Is(err, os.ErrNotExist) || rel == "." {
		return err
	}
	if err := m.makeParents(filepath.Dir(rel)); err != nil {
		return err
	}
	return mailimport.CopyOne(m.from(rel), m.to(rel), m.refused)
}

// copyFile copies a file or link that is outside the accounts, unless the destination has a newer one.
func (m *migration) copyFile(rel string) error {
	from, err := os.Lstat(m.from(rel))
	if err != nil || !isDir(filepath.Dir(m.to(rel))) { // such as the objects of a bucket
		return err
	}
	if to, err := os.Lstat(m.to(rel)); err == nil && (to.IsDir() || !from.ModTime().After(to.ModTime())) {
		return nil
	}
	m.notice(rel + " is not an account, so it was copied but not switched")
	return mailimport.CopyOne(m.from(rel), m.to(rel), m.refused)
}

func (m *migration) move(ctx context.Context, account string) error {
	s := m.records.begin(account, m.Back)
	if err := errors.Join(s.checkTarget(), m.makeParents(filepath.Dir(account))); err != nil {
		return err
	}
	if err := s.makeStage(); err != nil {
		return err
	}
	mirror := mailimport.Mirror{Src: s.from, Dst: s.stage, Workers: m.Workers, Visit: m.pace, Refused: m.refused}
	// Further passes copy what has changed during a long one.
	for range 4 {
		began := time.Now()
		if err := mirror.Run(ctx); err != nil {
			return err
		}
		if mirror.Quick = true; time.Since(began) < time.Second {
			break
		}
	}
	mirror.Visit = func(context.Context, int64) error { return nil }
	pause, err := s.run(ctx, mirror, m.Kick)
	if m.report.LongestPause = max(m.report.LongestPause, pause.Seconds()); err == nil {
		m.report.Moved++
	}
	return err
}

// pace keeps to the rate, and shows the progress.
func (m *migration) pace(ctx context.Context, bytes int64) error {
	for left := max(bytes, fileCost); left > 0; left -= rateBurst {
		if err := m.limiter.WaitN(ctx, int(min(left, rateBurst))); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.copied += bytes; bytes > 0 {
		total := max(m.report.Bytes, m.copied)
		left := time.Duration(min(float64(time.Since(m.began))*float64(total-m.copied)/float64(m.copied), 1<<62))
		m.Progress(fmt.Sprintf("moved %d of %d accounts, about %v left", m.report.Moved, m.report.Accounts, left.Round(time.Second)), m.copied, total)
	}
	return nil
}

func (m *migration) checkOld(ctx context.Context, s *switchover) error {
	if s.Switched.IsZero() {
		return s.conclude()
	}
	if m.otherHostsMayUse(s.old) {
		m.Progress("waiting for other hosts to leave the old directories", 0, 0)
		if err := wait.Sleep(ctx, min(m.Settle, time.Until(s.Switched.Add(m.Settle)))); err != nil {
			return err
		}
	}
	if err := s.checkOld(); err != nil {
		return m.fail(string(s.Account), err)
	}
	return ctx.Err()
}

func (m *migration) otherHostsMayUse(path string) bool {
	return isShared(path) && (m.Store.Cluster || !mountpoint.Within(path, m.Store.Point))
}
