package migration

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/host/program"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/migrate/mailimport"
)

// Verdict says whether the side that the accounts have left can be retired.
type Verdict string

// The verdicts. There is none after a dry run or a run with Only.
const (
	// Needed means that the report has failures, or lists what remains on the old disks.
	Needed Verdict = "no"
	// AfterRepointing means that all mail has moved, but that mail servers may still use the old paths.
	AfterRepointing Verdict = "after-repointing"
	// AfterBackup means that this host's Dovecot also uses only the store, but that no backup is known to have the moved mail.
	AfterBackup Verdict = "after-backup"
	// Retirable means that a backup has it too, or that the admin has turned the check of backups off.
	Retirable Verdict = "yes"
	// Unchecked means that all mail has moved back, but that a mail server could not be examined.
	Unchecked Verdict = "unknown"
)

// altAdvice does not use "doveadm altmove -r", with which Dovecot 2.3.19 leaves mdbox files in ALT storage.
func altAdvice(alt, root string) string {
	return program.Line("stop Dovecot, remove ALT from its settings, and run: rsync -a --remove-source-files %s %s", alt+"/", root+"/")
}

func (m *migration) isLastRun() bool { return len(m.only) == 0 && len(m.failed) == 0 }

func (m *migration) remains(text string) { m.list(&m.report.Remaining, text) }

// unsure notes a part of the site that could not be examined.
func (m *migration) unsure(text string) {
	m.notice(text)
	m.unexamined = true
}

// judge finds what still needs the old side, beyond the links that followLinks has listed.
func (m *migration) judge(ctx context.Context) error {
	if len(m.only) > 0 {
		return nil
	}
	if m.Back {
		return m.judgeBack(ctx)
	}
	found, err := m.judgeSource(ctx)
	asked, former, current := false, m.history.Places, newCurrentDirs(m.history.Places)
	for _, s := range m.servers {
		asked = m.judgeServer(ctx, s, found, current) || asked
	}
	if asked {
		err = cmp.Or(err, m.judgeFormerPlaces(ctx, former, current))
	} else {
		m.unsure("no running Dovecot on this host serves this mail, so check yourself for indexes, attachments and public folders outside " + m.source)
	}
	if base := m.local.settings.VirtualBase(); base != "" {
		old := newOldPaths(Postfix, m.local.settings.Files(), m.inSource)
		old.check("virtual_mailbox_base", base)
		m.listOldPaths(old)
	}
	if len(m.report.OldPaths) == 0 {
		m.judgeRunningServers(ctx, found.names)
	}
	if !m.DryRun {
		err = cmp.Or(err, m.endOldSessions(ctx))
	}
	switch r := &m.report; {
	case m.DryRun:
	case err != nil || len(r.Failures)+len(r.Remaining) > 0:
		r.Retire = Needed
	case m.unexamined || len(r.OldPaths) > 0:
		r.Retire = AfterRepointing
	default:
		r.Retire = Retirable
	}
	return err
}

func (m *migration) inSource(dir string) bool {
	_, ok := m.counterpart(resolve(dir))
	return ok
}

func (m *migration) isOldPath(dir string) bool {
	return passesThrough(dir, m.source) || m.inSource(dir)
}

func (m *migration) listOldPaths(old *oldPaths) {
	for _, line := range old.lines() {
		m.list(&m.report.OldPaths, line)
	}
}

// expectMove precedes each switch. It makes health warn during the run, and lets the next run make up for a crash.
func (m *migration) expectMove() error {
	if m.NeedsBackup == nil || m.history.Moving {
		return nil
	}
	_, _ = m.NeedsBackup(true) // judgeBackups repeats the call, and reports a failure
	m.history.Moving, m.history.changed = true, true
	return m.saveHistory()
}

// judgeBackups ends every run, because a backup that began during the run may lack accounts.
func (m *migration) judgeBackups(ctx context.Context, finished bool) (writeErr error) {
	if m.NeedsBackup == nil || m.DryRun {
		return nil
	}
	moved := m.history.Moving
	needed, err := m.NeedsBackup(moved)
	if err != nil {
		m.notice("cannot tell whether a backup has the moved mail, and health may not warn: " + err.Error())
	} else if m.history.Moving {
		m.history.Moving, m.history.changed = false, true
	}
	if due := finished && (needed || moved); due && m.WriteBackup != nil {
		m.Progress("writing a backup", 0, 0)
		if writeErr = m.WriteBackup(ctx); writeErr == nil && err == nil {
			needed, err = m.NeedsBackup(false)
			m.report.BackedUp = !needed && err == nil
		}
	}
	if covered := writeErr == nil && err == nil && !needed; !covered && m.report.Retire == Retirable {
		m.report.Retire = AfterBackup
	}
	if m.report.Retire != Retirable || m.ReadBackup == nil {
		return writeErr
	}
	m.Progress("reading the newest backup", 0, 0)
	if err := m.ReadBackup(ctx); err != nil {
		m.notice("a restore cannot read the newest backup: " + err.Error())
		m.report.Retire = AfterBackup
	}
	return nil
}

// findings are what the source shows without a mail server.
type findings struct {
	names   []string // guessed, for a server that cannot list its users
	settled []string // directories that need no further entry in the report
	empty   []string // domains, whose disks may not be mounted
}

func (m *migration) judgeSource(ctx context.Context) (found findings, err error) {
	err = m.walk(func(n node) error {
		from := m.from(n.rel)
		switch {
		case n.kind == movedNode || n.kind == accountNode:
			if found.names = append(found.names, dovecot.GuessUser(n.rel)); m.DryRun && n.kind == accountNode && isLink(from) {
				found.settled = append(found.settled, resolve(from))
			}
		case n.kind == domainNode && !m.store.IsHashDir(n.rel) && isEmptyDir(from):
			found.empty = append(found.empty, n.rel)
			m.notice(from + " is empty; if it is a mount point, mount its disk and repeat the command")
		case n.kind != skippedNode || mailimport.IsSnapshotDir(from):
		case isMaildirPart(from) && filepath.Base(from) != "tmp" && hasFiles(from):
			m.remains(fmt.Sprintf("%s is a Maildir beside other users' homes; move its mail to a home of its own", filepath.Dir(from)))
		case holdsMail(from):
			found.settled = append(found.settled, from)
			m.remains(fmt.Sprintf("%s is hidden, and holds mail; move it with --only %s, or remove it", from, n.rel))
		}
		return ctx.Err()
	})
	return found, err
}

// judgeServer checks a Dovecot's directories, and reports whether it serves the migration's mail.
func (m *migration) judgeServer(ctx context.Context, s *server, found findings, current currentDirs) bool {
	j := &pathJudge{migration: m, findings: found, current: current}
	j.settled = slices.Clone(found.settled)
	j.old = newOldPaths(Dovecot, s.Settings.Files(), m.isOldPath)
	for _, p := range s.Settings.Directories() {
		j.judge(p, "")
		j.judgeOrigin(ctx, p)
	}
	user := func(u dovecot.User) {
		m.Progress("checking Dovecot's users", 0, 0)
		for _, p := range u.Directories {
			j.judge(p, u.Name)
			j.checkMounted(p)
		}
	}
	listErr := s.EachUser(ctx, user)
	for batch := range slices.Chunk(found.names, dovecot.BatchSize) {
		if listErr == nil {
			break
		}
		users, _ := s.Lookup(ctx, batch...) // listErr is reported
		for _, u := range users {
			user(u)
		}
	}
	if listErr != nil {
		m.unsure(fmt.Sprintf("%v cannot list its users, so some may have mail elsewhere: %v", s, listErr))
	}
	s.serves = j.serves
	if j.serves {
		j.old.checkSettings(s.Settings)
		m.listOldPaths(j.old)
		m.history.addPlaces(j.places)
		for _, text := range j.remaining {
			m.remains(text)
		}
	}
	return j.serves
}

// pathJudge sorts the directories of one Dovecot.
type pathJudge struct {
	*migration
	findings
	serves    bool
	remaining []string
	places    []place
	current   currentDirs
	old       *oldPaths

	stayingKinds []dovecot.Kind // of which the report has an example
}

// judge takes a path of a user, or of the settings for "".
func (j *pathJudge) judge(p dovecot.Path, user string) {
	dir := resolve(p.Fixed())
	counterpart, inSource := j.counterpart(dir)
	aboveSource := p.Fixed() != filepath.Clean(p.Path) && mountpoint.Within(j.source, dir)
	subject := subjectOf(p, user)
	j.current.add(subject, dir)
	switch {
	case mountpoint.Within(p.Fixed(), j.Store.Point):
		j.serves = true
	case mountpoint.Within(dir, j.Store.Point) && !j.passesOldSide(p.Fixed()):
		j.serves = true
	case inSource || aboveSource || mountpoint.Within(dir, j.Store.Point):
		j.serves = true
		j.old.add(subject, p.Path)
		if inSource && !j.DryRun && !j.isSettled(dir) && !exists(counterpart) && hasFiles(dir) {
			j.remain(p, subject, dir, user)
		}
	case p.Kind == dovecot.Home || j.isSettled(dir):
	case j.DryRun && p.OwnedByUser() && mountpoint.Within(p.Fixed(), j.source): // the run follows the link, or lists it
	case !hasFiles(dir):
	case mayStay(p, deviceOf(dir), deviceOf(j.source)):
		if !slices.Contains(j.stayingKinds, p.Kind) {
			j.stayingKinds = append(j.stayingKinds, p.Kind)
			j.notice(fmt.Sprintf("Dovecot still needs %s (%s), which holds no messages; keep its disk, or change the setting", dir, subject))
		}
	default:
		j.remain(p, subject, dir, user)
	}
}

func (j *pathJudge) isSettled(dir string) bool {
	return slices.ContainsFunc(j.settled, func(done string) bool { return mountpoint.Within(dir, done) })
}

// mayStay allows caches on any disk but the source's, and other files without messages on the system's disk.
func mayStay(p dovecot.Path, device, sourceDevice uint64) bool {
	return device != sourceDevice && (p.IsCache() || !holdsMessages(p.Kind) && device == deviceOf("/"))
}

// checkMounted lists an empty domain in which a user has a path, under the old name or the new one.
func (j *pathJudge) checkMounted(p dovecot.Path) {
	for _, rel := range j.empty {
		if mountpoint.Within(p.Fixed(), j.from(rel)) || mountpoint.Within(p.Fixed(), j.to(rel)) {
			j.remains(j.from(rel) + " is empty, but Dovecot has users there; mount its disk, or remove the directory if they had no mail")
		}
	}
}

// passesOldSide reports whether a path reaches the store through a link that the migration has left.
func (j *pathJudge) passesOldSide(path string) bool {
	for ; path != "/"; path = filepath.Dir(path) {
		if dir := resolve(path); dir == j.Store.Point || dir == j.target {
			return false
		}
	}
	return true
}

func holdsMessages(kind dovecot.Kind) bool {
	return slices.Contains([]dovecot.Kind{dovecot.Mail, dovecot.Inbox, dovecot.Alt, dovecot.Attachments}, kind)
}

func (j *pathJudge) remain(p dovecot.Path, subject, dir, user string) {
	if user == "" {
		j.settled = append(j.settled, dir)
	}
	advice := program.Line("stop Dovecot, change the setting, and run: pillarbox import --no-convert %s %s", dir, j.to(filepath.Base(dir)))
	onOldDisk := deviceOf(dir) == deviceOf(j.source) && deviceOf(dir) != deviceOf("/")
	switch {
	case isSystemSpool(dir) && onOldDisk:
		advice = "'pillarbox import --mbox maildirs' converts it; then change the setting"
	case isSystemSpool(dir):
		j.notice(fmt.Sprintf("the system's mail spool %s stays; 'pillarbox import --mbox maildirs' converts it", dir))
		return
	case p.Kind == dovecot.Alt:
		advice = "for each user, " + altAdvice("ALT_DIR", "MAIL_DIR")
	case p.OwnedByUser() && user != "":
		advice = fmt.Sprintf("link the user's home into %s, beside the other homes, and repeat the command", j.source)
	case p.Kind == dovecot.Mail || p.Kind == dovecot.Attachments:
		advice = program.Line("repeat the command after: ln -s %s %s", dir, j.from(filepath.Base(dir)))
	}
	if holdsMessages(p.Kind) {
		j.places = append(j.places, place{subject, []byte(dir)})
	}
	if len(j.remaining) < maxListed {
		j.remaining = append(j.remaining, fmt.Sprintf("Dovecot keeps files in %s (%s), which is not in the store; %s", dir, subject, advice))
	}
}
