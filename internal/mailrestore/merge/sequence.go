package merge

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pillarbox/internal/core/terminal"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/objstore"
	"pillarbox/objstore/quota"
)

// Sequence is a mailmerge.Sequence on a mount, with this host's Dovecot.
type Sequence struct {
	Confirmed int      // the messages and mdbox files that Dovecot has read
	Notes     []string // for the admin
	// NeedsSpace means that the copies go to the store's disks, and free nothing there.
	NeedsSpace bool

	mount    *Mount
	steps    mailmerge.Sequence
	dovecot  doveadm.Server
	began    time.Time
	accounts map[string]confirmation // by path
}

// NewSequence begins a restore. An empty dovecotConf selects Dovecot's default.
func (m *Mount) NewSequence(dryRun bool, dovecotConf string) *Sequence {
	return &Sequence{
		mount: m, steps: mailmerge.Sequence{DryRun: dryRun}, dovecot: doveadm.Server{Conf: dovecotConf},
		began: time.Now(), accounts: map[string]confirmation{},
	}
}

// Note adds a text to Notes, once.
func (s *Sequence) Note(text string) {
	if text != "" && !slices.Contains(s.Notes, text) {
		s.Notes = append(s.Notes, text)
	}
}

// Run checks, applies and confirms a plan. Doubt is the reason for which nothing may be added, or nil. Apply must call Adding.
func (s *Sequence) Run(ctx context.Context, account string, doubt error, p mailmerge.Plan) error {
	if doubt == nil && p.Need != (quota.Amount{}) {
		doubt = s.dovecot.CheckConf(ctx)
	}
	a := mailmerge.Account{Path: account, Doubt: doubt, Quotas: func(ctx context.Context) (quota.Status, error) {
		_, dir, err := s.mount.nearest(ctx, account)
		if err != nil {
			return quota.Status{}, err
		}
		q, err := s.Quotas(ctx, dir.Ino)
		return q.Status, err
	}}
	if s.NeedsSpace {
		a.Space = s.space
	}
	return s.steps.Run(ctx, a, p)
}

func (s *Sequence) space(context.Context) (objstore.StatFS, error) {
	var st unix.Statfs_t
	err := unix.Statfs(s.mount.Root(), &st)
	return objstore.StatFS{Total: st.Blocks * uint64(st.Bsize), Avail: st.Bavail * uint64(st.Bsize)}, err
}

// Quotas returns the limits of a domain or an account, which may be removed.
func (s *Sequence) Quotas(ctx context.Context, dir objstore.Ino) (Quotas, error) {
	if dir == objstore.VolumeRoot(objstore.RootVolume) {
		return Quotas{}, nil
	}
	q, err := s.mount.Source.Quotas(ctx, dir)
	if err != nil {
		return q, fmt.Errorf("read the quotas: %w", err)
	}
	return q, nil
}

// asksDovecot is false without a mount, because Dovecot then has no path for the mail.
func (s *Sequence) asksDovecot(ctx context.Context) bool {
	return s.mount.Target != nil && s.dovecot.Runs(ctx)
}

// user returns nil if Dovecot cannot be asked. That stops no restore: Confirm reports the cause.
func (s *Sequence) user(ctx context.Context, account string) *doveadm.User {
	if !s.asksDovecot(ctx) {
		return nil
	}
	u, _ := s.dovecot.User(ctx, account)
	return u
}

// DovecotQuotas only notes a failure, because its cause may be the damage that the restore repairs.
func (s *Sequence) DovecotQuotas(ctx context.Context, user doveadm.Runner) doveadm.Quotas {
	quotas, err := user.Quotas(ctx)
	if err != nil {
		s.Note("Dovecot's quota was not checked: " + terminal.Escape(err.Error()))
	}
	return quotas
}

// Confirm returns the restored mail files that Dovecot cannot read, by path.
func (s *Sequence) Confirm(ctx context.Context, account string, files []string) map[string]error {
	v := s.dovecot.Confirm(ctx, account, files)
	s.Confirmed += v.Confirmed
	if s.Note(v.Note); len(v.Failed) > 0 {
		s.Unconfirmed(account)
	}
	return v.Failed
}
