package migration

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailserver/sessions"
	"pillarbox/internal/migrate/mailimport"
	"pillarbox/objstore"
)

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
	return mailimport.CopyOne(resolve(m.from(rel)), m.to(rel), m.refused)
}

// copyFile copies a file or link that is outside the accounts, unless the store has deleted it.
func (m *migration) copyFile(rel string) error {
	from, err := os.Lstat(m.from(rel))
	if err != nil || !isDir(filepath.Dir(m.to(rel))) { // such as the objects of a bucket
		return err
	}
	if _, err := os.Lstat(m.to(rel)); errors.Is(err, fs.ErrNotExist) && m.outsideTarget(rel) == "" {
		if copied, err := m.wasCopied(rel, from); err != nil {
			return err
		} else if copied {
			m.notice(fmt.Sprintf("%s was deleted in the store, and is not copied again unless it changes in %s", rel, m.source))
			return nil
		}
	}
	if err := m.updateFile(rel, from); err != nil {
		return err
	}
	return m.recordCopy(rel, from)
}

// outsideTarget returns the target of a link that leaves both sides, or "". Such a link may lead to mail that has not moved.
func (m *migration) outsideTarget(rel string) string {
	if written, _, _ := resolveLink(filepath.Join(resolve(filepath.Dir(m.from(rel))), filepath.Base(rel))); written != "" && m.isElsewhere(written) {
		return written
	}
	return ""
}

// updateFile copies a file or link, unless the destination has a newer one.
func (m *migration) updateFile(rel string, from fs.FileInfo) error {
	if to, err := os.Lstat(m.to(rel)); err == nil {
		copied, err := readAttr(m.to(rel), copiedAttr)
		if err != nil {
			return err
		} else if copied != "" && copied != stamp(from) && copied != stamp(to) {
			return fmt.Errorf("it has changed on both sides; merge the changes into %s, and remove %s", m.from(rel), m.to(rel))
		}
		if to.IsDir() || !from.ModTime().After(to.ModTime()) {
			return nil
		}
	}
	if err := mailimport.CopyOne(m.from(rel), m.to(rel), m.refused); err != nil {
		return err
	}
	if from.Mode().IsRegular() {
		m.notice(rel + " is not an account, so it was copied but not switched")
		return m.noteCopy(m.to(rel))
	}
	// A relative link that leaves the source would lead elsewhere in the copy.
	if target := m.outsideTarget(rel); target != "" {
		return retarget(filepath.Dir(m.to(rel)), m.to(rel), target)
	}
	return nil
}

// copiedAttr has the stamp that a file above the accounts had when it was copied into the store.
const copiedAttr = objstore.LocalAttrPrefix + "migrated-file"

func stamp(info fs.FileInfo) string {
	return fmt.Sprintf("%d %d", info.ModTime().UnixNano(), info.Size())
}

func (m *migration) noteCopy(file string) error {
	info, err := os.Lstat(file)
	if err != nil || m.Back {
		return err
	}
	return unix.Lsetxattr(file, copiedAttr, []byte(stamp(info)), 0)
}

// errLockedOut ends a run, because the other accounts would fail alike.
var errLockedOut = errors.New("check that Dovecot's processes see the new path and may enter it")

// move takes the start of an earlier pass over the account, or the zero time.
func (m *migration) move(ctx context.Context, account string, copied time.Time) error {
	from, to := resolve(m.from(account)), m.to(account)
	if err := m.makeParents(filepath.Dir(account)); err != nil {
		return err
	}
	if leadsTo(to, from) && !linksTo(to, from) { // an earlier run has copied the link to this account
		if err := retarget(filepath.Dir(to), to, from); err != nil {
			return err
		}
	}
	s := m.records.begin(account, m.Back, from, to, stageOf(to))
	if copied.IsZero() {
		if err := m.prepareStage(s); err != nil {
			return err
		}
	}
	kick, proofs := m.kickFor(ctx, account, from), m.beginProofs(ctx, account, from)
	if err := m.switchOver(ctx, s, kick, copied); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // an interruption must not leave the user locked out
	var cachedFor time.Duration
	if len(proofs) > 0 && m.otherHostsMayUse(m.Src) {
		cachedFor = m.Settle
	}
	for _, p := range proofs {
		if err := p.finish(ctx, cachedFor); err != nil {
			return fmt.Errorf("%w; %s; %w", err, m.moveBack(ctx, s, kick), errLockedOut)
		}
	}
	m.advance(1, 0)
	return m.confirmLink(account)
}

func (m *migration) prepareStage(s *switchover) error {
	if err := s.checkTarget(); err != nil || !mountpoint.Within(s.to, m.Store.Point) {
		return err
	}
	if err := s.makeAccount(m.Store); err != nil {
		return err
	}
	return setOrigin(s.stage, m.from(string(s.Account)))
}

// moveBack reverses a switch, and describes the result. It copies the account again, because other servers may have delivered to it.
func (m *migration) moveBack(ctx context.Context, done *switchover, kick sessions.Kick) string {
	s := m.records.begin(string(done.Account), !m.Back, done.to, done.from, stageOf(done.from))
	err := m.prepareStage(s)
	if err == nil {
		err = m.switchOver(ctx, s, kick, time.Time{})
	}
	if err != nil {
		return fmt.Sprintf("the switch could not be undone (%v)", err)
	}
	return "the switch was undone"
}

// shortPass is a time in which an account changes so little that its pause can include the rest.
const shortPass = time.Second

// switchOver copies a directory while it is in use, and then switches it.
func (m *migration) switchOver(ctx context.Context, s *switchover, kick sessions.Kick, copied time.Time) error {
	m.history.setSessionsEnded(false)
	if err := m.expectMove(); err != nil {
		return err
	}
	if err := s.checkTarget(); err != nil {
		return err
	}
	mirror := mailimport.Mirror{Src: s.from, Dst: s.stage, Workers: m.Workers, Visit: m.pace, Refused: m.refused}
	// Further passes copy what has changed since a long one began.
	for pass := 0; pass < 4 && time.Since(copied) >= shortPass; pass++ {
		mirror.Quick, copied = !copied.IsZero(), time.Now()
		if err := s.checkMounts(); err != nil {
			return err
		}
		if err := mirror.Run(ctx); err != nil {
			return err
		}
	}
	mirror.Quick = true
	mirror.Visit = func(context.Context, int64) error { return nil }
	pause, err := s.run(ctx, mirror, kick)
	m.report.LongestPause = max(m.report.LongestPause, pause.Seconds())
	return err
}

// pace keeps to the rate, and counts the copied bytes.
func (m *migration) pace(ctx context.Context, bytes int64) error {
	for left := max(bytes, fileCost); left > 0; left -= rateBurst {
		if err := m.limiter.WaitN(ctx, int(min(left, rateBurst))); err != nil {
			return err
		}
	}
	if bytes > 0 {
		m.advance(0, bytes)
	}
	return nil
}

// advance counts moved accounts and copied bytes, and shows the progress. It predicts no end, because each
// file and each switch takes time that the bytes do not tell. For the same reason, the bar follows the count that is behind.
func (m *migration) advance(accounts int, bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &m.report
	r.Moved += accounts
	m.copied += bytes
	allAccounts, allBytes := max(r.Accounts, r.Moved, 1), max(r.Bytes, m.copied) // both can grow during the run
	step := fmt.Sprintf("moved %d of %s, copied %s of %s", r.Moved, plural.Count(allAccounts, "account", "accounts"), humanize.IBytes(uint64(m.copied)), humanize.IBytes(uint64(allBytes)))
	share := min(float64(r.Moved+1)/float64(allAccounts), 1) // with the account that is moving
	m.Progress(step, min(m.copied, int64(share*float64(allBytes))), allBytes)
}

func (m *migration) checkOldDirectories(ctx context.Context) error {
	return m.records.each(func(s *switchover) error { return m.checkOld(ctx, s) })
}

func (m *migration) checkOld(ctx context.Context, s *switchover) error {
	if s.Switched.IsZero() {
		return m.note(ctx, string(s.Account), s.conclude())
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
