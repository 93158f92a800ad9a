package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/mailrestore/rollback"
	"pillarbox/internal/mailrestore/snapshot"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/mailserver/sessions"
	"pillarbox/objstore/fault"
)

// Rollback makes a merge also revert the folders, flags and settings of whole accounts. Options.At is the requested time.
type Rollback struct {
	KeepSettings bool
	Kick         string // see sessions.Kick

	accepted func() // see IsRefused
}

var errAccepted = errors.New("the rollback accepts an account")

// IsRefused reports whether a rollback would fail without changing any account. The result and the error then have the reasons.
// It changes nothing, and reads no further than to the first account that it accepts.
func IsRefused(ctx context.Context, opt Options) (refused bool, _ Result, _ error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	target, check := *opt.Merge, Rollback{KeepSettings: opt.Merge.Rollback.KeepSettings, accepted: func() { stop(errAccepted) }}
	target.DryRun, target.Rollback = true, &check
	opt.Merge, opt.Log = &target, slog.New(slog.DiscardHandler) // the rollback has the warnings
	r, err := Run(ctx, opt)
	if errors.Is(context.Cause(ctx), errAccepted) {
		return false, Result{}, nil
	}
	return err != nil || len(r.Merged.Failed) > 0, r, err
}

func (m *merger) rollBack(ctx context.Context, rd *reader, e rootEntry, s *snapshot.Snapshot) error {
	if !mountpoint.Within(s.Path, m.Mount.Path) {
		return fault.Usage.Errorf("%q lies inside the account %q; give an account or a domain", m.Mount.Path, s.Path)
	} else if doubt := m.doubtAbout(s); doubt != nil {
		return doubt
	} else if err := m.open(ctx, rd, e, s); err != nil {
		return err
	}
	a := &rollback.Account{
		Options: rollback.Options{
			At: m.r.opt.At, AsOf: m.r.result.AsOf, KeepSettings: m.Rollback.KeepSettings, SameOwner: m.SameOwner, WithoutFlags: m.WithoutFlags,
			Above: m.above, DryRun: m.DryRun, DovecotConf: m.DovecotConf, Progress: m.r.opt.Progress, Waiting: m.r.waiting,
		},
		Mount: m.Mount, Sequence: m.seq, Snapshot: s,
	}
	a.Source = rollbackSource{m, rd, e, a}
	if err := a.Check(ctx); err != nil {
		return err
	} else if m.Rollback.accepted != nil {
		m.Rollback.accepted()
		return errAccepted
	}
	err := a.Run(ctx)
	m.report.addRollback(a.Result)
	if a.Result.Compared != nil {
		m.r.result.LostFiles += s.Damaged()
	}
	if err != nil {
		return err
	}
	return m.finishUser(ctx, a)
}

// rollbackSource implements rollback.Source.
type rollbackSource struct {
	m       *merger
	rd      *reader
	entry   rootEntry
	account *rollback.Account
}

func (r rollbackSource) Unfinished() bool {
	s := r.account.Snapshot
	return r.rd.target(s.Top, s.Path).Unfinished()
}

func (r rollbackSource) CheckDbox(ctx context.Context, box snapshot.Dbox) error {
	d := &dboxMerge{merger: r.m, box: box, snapshot: r.account.Snapshot, selected: r.account.Snapshot.Path}
	return d.check(ctx)
}

func (r rollbackSource) CheckNotErased(ctx context.Context) error {
	return r.rd.checkNotErased(ctx, r.entry)
}

// EndSessions also looks in the user's home, where a session works until it opens a folder.
func (r rollbackSource) EndSessions(ctx context.Context) error {
	path := r.account.Snapshot.Path
	account := strings.TrimPrefix(path, r.m.Mount.Root()+"/")
	users := sessions.Account{Dir: path, Kick: sessions.Kick{Script: r.m.Rollback.Kick, User: dovecot.GuessUser(account), Account: account}, Table: r.m.processes}
	u, _ := r.account.User(ctx) // finishUser reports a Dovecot that fails
	if u != nil {
		users.Kick.User = u.User
	}
	if err := users.Disconnect(ctx); err != nil || u == nil {
		return err
	}
	if hasOwnHome := !mountpoint.Within(u.Home, path) && namesUser(u.Home, u.User); hasOwnHome && onmount.Exists(u.Home, ".") {
		return sessions.Account{Dir: u.Home, Table: r.m.processes}.Disconnect(ctx)
	}
	return nil
}

func (r rollbackSource) CopyAccount(ctx context.Context) error {
	c, err := r.account.Snapshot.Compare(ctx, r.m.Mount)
	if err != nil {
		return err
	}
	return r.m.wholeAccount(ctx, r.rd, r.account.Snapshot, c)
}

func (r rollbackSource) RollBackDbox(ctx context.Context, c *snapshot.Comparison, box snapshot.Dbox, files *snapshot.Merge, locks []*os.File) error {
	d := &dboxMerge{merger: r.m, box: box, snapshot: r.account.Snapshot, files: files, selected: c.Path, locks: locks, rolledBack: &r.account.Result}
	return d.run(ctx, r.rd)
}

func (m *Merged) addRollback(r rollback.Result) {
	for _, it := range r.FromTrash {
		m.Messages = append(m.Messages, fileOf(it))
	}
	for _, it := range r.LeftInTrash {
		m.Failed = append(m.Failed, fileOf(it))
	}
	if r.Compared != nil {
		m.add(r.Compared, r.FromSnapshot)
	}
	m.LostFlags += r.LostFlags()
	for _, c := range r.Changes {
		m.change(c)
	}
}

// NameForeignMail takes the results of one command. It fails for each kept message whose unique name has returned to another
// account. A move between accounts is a copy and a deletion, so the copy looks like a delivery otherwise.
func NameForeignMail(results []*Merged) {
	returned := map[string][]string{}
	for _, m := range results {
		for _, f := range m.Messages {
			if name := filepath.Base(f.Path); mailmerge.IsDeliveryName(name) {
				returned[mailmerge.Identity(name)] = append(returned[mailmerge.Identity(name)], f.Path)
			}
		}
	}
	for _, m := range results {
		for i, c := range m.Changes {
			if c.Action != snapshot.Kept || c.Returned {
				continue
			}
			namesakes := returned[mailmerge.Identity(filepath.Base(c.Path))]
			other := slices.IndexFunc(namesakes, func(path string) bool { return onmount.AccountOf(path) != onmount.AccountOf(c.Path) })
			if other >= 0 {
				m.Changes[i].Action = snapshot.Unverified
				m.Changes[i].Error = fmt.Sprintf("a program has probably moved it here from another account, which has it as %q; if so, delete it", namesakes[other])
			}
		}
	}
}

// change adds a step of a rollback.
func (m *Merged) change(c snapshot.Change) {
	if c.Action == snapshot.Failed {
		m.Failed = append(m.Failed, File{Path: c.Path, Folder: filepath.Dir(c.Path), Error: c.Error})
	} else {
		m.Changes = append(m.Changes, c)
	}
}

// dropRepeatedChanges lists a path once that the rollbacks of several accounts have reached.
func (m *Merged) dropRepeatedChanges() {
	seen := map[snapshot.Change]bool{}
	m.Changes = slices.DeleteFunc(m.Changes, func(c snapshot.Change) bool {
		mayRepeat := slices.Contains([]snapshot.Action{snapshot.Owned, snapshot.Reverted, snapshot.Removed, snapshot.Shared}, c.Action)
		isRepeated := mayRepeat && c.UID == "" && seen[c]
		seen[c] = true
		return isRepeated
	})
}
