package migration

import (
	"context"
	"fmt"
	"strings"
)

// checkOtherHosts keeps a move back from taking the mail away from other hosts, on which the links would lead nowhere.
func (m *migration) checkOtherHosts(ctx context.Context) {
	hosts, err := m.OtherHosts(ctx)
	if err == nil && len(hosts) == 0 {
		return
	}
	fact := "the store is also mounted on " + strings.Join(hosts, ", ")
	advice := fmt.Sprintf("other hosts cannot read the mail in this host's %s, so first forward their mail here and run 'pillarbox leave' on them (docs/guides/leaving.md)", m.target)
	if err != nil {
		fact = fmt.Sprintf("cannot list the other hosts that mount the store (%v)", err)
	}
	if isShared(m.target) {
		advice = fmt.Sprintf("mount %s on all mail hosts, and end their sessions with --kick", m.target)
	}
	if m.report.Accounts == 0 || isShared(m.target) && m.Kick != "" {
		m.notice(fmt.Sprintf("%s; other mail hosts have the moved mail only if they share %s", fact, m.target))
	} else {
		m.list(&m.report.Obstacles, fact+"; "+advice)
	}
}

// judgeBack finds what still needs the store after a move back.
func (m *migration) judgeBack(ctx context.Context) error {
	if m.DryRun {
		return nil
	}
	r := &m.report
	if len(r.Failures) > 0 {
		r.Unmount = Needed
		return nil
	}
	m.Progress("checking the mail servers", 0, 0)
	d := CheckDependence(ctx, m.Store, m.source, m.Dovecots)
	for _, text := range d.Remaining {
		m.remains(text)
	}
	for _, text := range d.Unknown {
		m.notice(text)
	}
	if len(d.OldPaths) == 0 {
		d.OldPaths = d.Unloaded
	}
	switch {
	case ctx.Err() != nil:
	case len(r.Remaining) > 0:
		r.Unmount = Needed
	case len(d.OldPaths) > 0:
		r.Unmount, r.OldPaths = AfterRepointing, d.OldPaths
	case len(d.Unknown) > 0:
		r.Unmount = Unchecked
	default:
		r.Unmount = Retirable
	}
	return ctx.Err()
}
