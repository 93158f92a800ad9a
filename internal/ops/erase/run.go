package erase

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"pillarbox/internal/core/discard"
	"pillarbox/internal/core/plural"
	"pillarbox/internal/core/wait"
	"pillarbox/internal/mailrestore/lockfile"
	"pillarbox/internal/mailrestore/onmount"
	"pillarbox/internal/ops/adminapi"
	"pillarbox/internal/ops/audit"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
)

// closeTime is how long an erasure waits for programs to close the files of its accounts.
const closeTime = 20 * time.Second

const adviceInUse = "remove the user from the mail server's database, end the sessions with 'doveadm kick', and repeat 'pillarbox erase'"

// Run can be repeated. The records come first, so that the mail cannot return after an interruption.
// Package restore describes how it excludes the restores of its accounts.
func (p *Plan) Run(ctx context.Context, confirmed bool) (*Report, error) {
	if p.Undecided {
		return nil, p.errUndecided()
	} else if len(p.erased)+len(p.inner)+len(p.recorded) == 0 {
		return nil, fault.Usage.Errorf("nothing was erased, because no owner of %q was chosen", p.Path)
	}
	loss := fmt.Errorf("this deletes %s at once, and from the backups after three days", plural.Count(len(p.Accounts), "account", "accounts"))
	isDone := p.IsDone()
	if err := discard.Erase.Check(loss, confirmed || isDone); err != nil {
		return nil, err
	}
	records := p.newRecords()
	err := p.recordNew(ctx, records)
	if err != nil {
		err = p.withdraw(ctx, records, err)
	}
	if !isDone { // before a kill can hide it; the log outlives the account, so it gets no path
		p.Source.Record(ctx, err, audit.Erase, p.recorded[0].ID, fmt.Sprint("accounts=", len(p.Accounts)))
	}
	if err != nil {
		return nil, err
	}
	if err := p.awaitCopying(ctx); err != nil {
		return nil, err
	}
	for _, o := range p.Outside { // first, because only the accounts lead to them
		if o.needsDeletion() {
			o.remove()
		}
	}
	if err := p.removeWithSuccessors(ctx); err != nil {
		return nil, err
	}
	if err := p.finishCopies(ctx); err != nil {
		return nil, err
	}
	if err := p.awaitClosed(ctx); err != nil {
		return nil, err
	}
	return p.report(ctx, p)
}

func (p *Plan) newRecords() ship.Erasures {
	_, wasKept := decisions(p.recorded)
	var kept []objstore.Identity
	for _, d := range p.Doubts {
		if !d.Erase && !wasKept.hasAny(d.identities()) {
			kept = append(kept, d.identities()...)
		}
	}
	records := ship.NewErasures(p.storePath(), p.unrecorded(p.erased), false, kept...)
	if len(records) == 0 && len(p.inner) == 0 {
		return nil
	} else if len(records) == 0 {
		records = ship.Erasures{ship.NewErasure(p.storePath())}
	}
	if len(p.inner) > 0 && len(p.locations) > 0 {
		records[0].Left = append(records[0].Left, innerCopyBackup)
	}
	for _, l := range p.erased {
		if c := p.counts[l]; !p.survey.recorded.hasAny(l.ids) {
			c.Add(l.newest.Mail)
			records[0].Mail.Add(c)
		}
	}
	for _, o := range p.Outside {
		mayStay := o.Stays != "" || o.Doubt != ""
		if mayStay && o.nameless && !slices.Contains(records[0].Left, o.Name) {
			records[0].Left = append(records[0].Left, o.Name)
		}
	}
	return records
}

func (p *Plan) recordNew(ctx context.Context, records ship.Erasures) error {
	p.recorded = append(records, p.recorded...)
	p.survey.recorded, _ = decisions(p.recorded)
	return p.record(ctx, p.locations, p.recorded)
}

// withdraw follows a failure to record an erasure. Restores would otherwise leave out accounts that are still in use.
func (p *Plan) withdraw(ctx context.Context, records ship.Erasures, cause error) error {
	if len(records) == 0 {
		return fmt.Errorf("%w; repeat the command", cause)
	}
	for i := range records {
		records[i].Cancelled = time.Now().UTC()
	}
	reached := slices.DeleteFunc(slices.Clone(p.locations), func(l *location) bool { return !l.records.Has(records[0].ID) })
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := p.record(ctx, reached, records); err != nil {
		return fmt.Errorf("%w; nothing was deleted, but restores may leave the accounts out until you repeat the command, or run 'pillarbox erase cancel' (%v)", cause, err)
	}
	return fmt.Errorf("%w; nothing was erased; repeat the command", cause)
}

// removeWithSuccessors also removes the accounts that a restore has created from the erased ones since the plan.
func (p *Plan) removeWithSuccessors(ctx context.Context) error {
	for lives := p.erased; len(lives) > 0; {
		if err := p.remove(ctx, lives); err != nil {
			return err
		}
		now := newSurvey(p.Target, nil, p.recorded...)
		if err := now.run(ctx); err != nil {
			return err
		}
		lives = slices.DeleteFunc(now.lives, func(l *life) bool {
			planned := p.byID[l.id()]
			wasKnown := planned != nil && now.recorded.hasAny(planned.former)
			return wasKnown || now.recorded.hasAny(l.ids) || !now.recorded.hasAny(l.former)
		})
		if len(lives) == 0 {
			break
		}
		if err := p.recordNew(ctx, ship.NewErasures(p.storePath(), p.unrecorded(lives), false)); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) remove(ctx context.Context, lives []*life) error {
	var stored []objstore.Ino
	for i, l := range slices.Backward(lives) {
		if l.where == inBackups {
			continue
		}
		p.Progress("deleting", int64(len(lives)-1-i), int64(len(lives)))
		stored = append(stored, l.id().Ino)
		path, err := p.presentPath(ctx, l)
		if objstore.Gone(err) {
			continue
		} else if err != nil {
			return fmt.Errorf("find %q: %w", p.Root()+l.path, err)
		}
		if l.isAccount() {
			err = p.removeAccount(ctx, path, l.id().Ino)
		} else {
			err = removeDirectory(path)
		}
		if err != nil {
			return fmt.Errorf("%w; %s", err, adviceInUse)
		}
	}
	return p.Discard(ctx, stored)
}

// presentPath follows a directory that has moved since the plan.
func (t Target) presentPath(ctx context.Context, l *life) (string, error) {
	if l.where == inTrash {
		return "", objstore.NotFound
	} else if ino, err := onmount.InodeOf(t.Root() + l.path); err == nil && ino == l.id().Ino {
		return t.Root() + l.path, nil
	}
	path, err := t.Source.PathOf(ctx, l.id().Ino)
	return filepath.Join(t.Root(), path), err
}

func (p *Plan) removeAccount(ctx context.Context, path string, top objstore.Ino) error {
	_, _ = adminapi.Drop.Call(ctx, p.process(), adminapi.TreeRequest{Inos: []objstore.Ino{top}, Force: true}) // or else the cached mail expires
	locked := false
	err := p.Store.LockAccount(ctx, path, p.Waiting, func(context.Context, *os.File) error {
		locked = true
		return removeEntries(path, func(e fs.DirEntry) bool { return e.Name() != lockfile.AccountName })
	})
	// A restore cannot create the lock either, as in a full account or without its key.
	isUnlockable := !locked && ctx.Err() == nil && !exists(filepath.Join(path, lockfile.AccountName))
	if err != nil && !isUnlockable {
		return err
	}
	return os.RemoveAll(path)
}

// removeDirectory follows the removal of the planned directories in it. It leaves any others, and itself with them.
func removeDirectory(path string) error {
	if err := removeEntries(path, func(e fs.DirEntry) bool { return !e.IsDir() }); err != nil {
		return err
	}
	if err := os.Remove(path); !errors.Is(err, syscall.ENOTEMPTY) { // the report names them
		return err
	}
	return nil
}

func removeEntries(dir string, selects func(fs.DirEntry) bool) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err == nil && selects(e) {
			err = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
	return err
}

// awaitClosed gives the mounts time to release the files of removed accounts. The report shows the outcome.
func (p *Plan) awaitClosed(ctx context.Context) error {
	for left, end := accountsOf(p.recorded), time.Now().Add(closeTime); ; {
		var err error
		if left, err = p.fromFirstPresent(ctx, left); err != nil || len(left) == 0 || time.Now().After(end) {
			return err
		}
		if err := wait.Sleep(ctx, closeTime/100); err != nil {
			return err
		}
	}
}

func accountsOf(records ship.Erasures) (accounts []objstore.Identity) {
	for _, e := range records {
		accounts = append(accounts, e.Dirs...)
	}
	return slices.DeleteFunc(accounts, func(id objstore.Identity) bool { return !id.Ino.IsVolumeRoot() })
}

// fromFirstPresent skips accounts until it finds one that the store still has, with or without a name.
func (t Target) fromFirstPresent(ctx context.Context, accounts []objstore.Identity) ([]objstore.Identity, error) {
	for i, id := range accounts {
		inode, err := t.Source.Stat(ctx, id.Ino)
		if err != nil && !objstore.Gone(err) {
			return nil, err
		} else if err == nil && objstore.IdentityOf(inode.Attr) == id {
			return accounts[i:], nil
		}
	}
	return nil, nil
}
