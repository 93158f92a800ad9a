package site

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"pillarbox/cachefs/stack"
	"pillarbox/internal/core/discard"
	"pillarbox/internal/mailserver/doveadm"
	"pillarbox/internal/offsite/rescue"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// RejoinOptions configure Rejoin.
type RejoinOptions struct {
	Old, New Access
	KeyFile  string
	DryRun   bool // only list the files
	Force    bool // rejoin even if some files cannot be copied
	Progress func(files int64)
	Log      *slog.Logger
	Dovecot  *doveadm.Server // see rescue.Options
}

// clockSlack allows for the difference between the sites' clocks.
const clockSlack = time.Minute

// Rejoin delivers the mail that only a former primary has into the new one, and then makes
// the former primary its standby. A standby whose primary has gone back in time counts as a
// former primary. It can be repeated after an interruption.
func Rejoin(ctx context.Context, opt RejoinOptions) (_ *rescue.Report, err error) {
	old, err := Open(ctx, opt.Old, opt.Log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	current, err := Open(ctx, opt.New, opt.Log)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, current.Close()) }()
	if err := checkPaired(old.Map(), current.Map()); err != nil {
		return nil, err
	}
	was, now := old.Map().Site, current.Map().Site
	if was.Role == objstore.SiteStandby {
		return nil, errors.New("the cluster of --conf is already the standby")
	}
	if next := nextAction(now, was); now.Role != objstore.SitePrimary || precedes(was, now) || next != supersede && next != awaitRejoin {
		return nil, fmt.Errorf("--conf must name the former primary and --peer the promoted site, but their roles are %s and %s", was.Role, now.Role)
	}
	if !opt.DryRun {
		if err := old.advance(ctx, was, func(s *objstore.Site) { s.Role = objstore.SiteSuperseded }); err != nil {
			return nil, err
		}
		was = old.Map().Site
		if err := old.freeze(ctx, was.Since, false); err != nil {
			return nil, err
		}
	}
	all, err := current.Survey(ctx)
	if err != nil {
		return nil, err
	}
	which := rescue.Options{
		Forks: all.Forks, Since: time.Unix(now.ForkedAt, 0).Add(-clockSlack), Dir: fmt.Sprint("rescued-", now.Term), DryRun: opt.DryRun, Progress: opt.Progress, Dovecot: opt.Dovecot,
		Waiting: func(account string) { opt.Log.Warn("waiting for a restore of this account", "account", account) },
	}
	wentBack, err := old.wentBack(ctx, all.Positions)
	if err != nil {
		return nil, err
	}
	if wentBack || was.Handover == objstore.HandoverForked || now.Handover == objstore.HandoverForked {
		which.Diverged, which.Forks, which.Dir = true, nil, fmt.Sprint(which.Dir, "-", was.Since) // one term can have several forks
	}
	holds := old.Map().Holds
	report, err := rescueFiles(ctx, opt, which)
	switch {
	case err != nil || opt.DryRun:
		return report, err
	case report.Locked > 0:
		return report, discard.Rejoin.Locked(errors.New("a hold or its mail is not at the primary yet; remove the listed causes and run the command again"))
	case len(report.Failed) > 0:
		loss := errors.New("some files or holds could not be copied, so this cluster keeps its mail; remove the cause and run the command again")
		if err := discard.Rejoin.Check(loss, opt.Force); err != nil {
			return report, err
		}
	}
	return report, old.change(ctx, func(s monapi.SiteState, req *monapi.SiteChange) error {
		switch {
		case req.Site.Role == objstore.SiteStandby:
			return nil
		case req.Site.Since != was.Since:
			return errRoleChanged
		case !reflect.DeepEqual(s.Map.Holds, holds):
			return errors.New("a hold was changed meanwhile; run the command again")
		}
		if req.Site.Role, req.Site.Term, req.Site.Source = objstore.SiteStandby, now.Term, ""; which.Diverged {
			req.Site.Seeded, req.Site.Handover = false, objstore.HandoverForked
		}
		cm := s.Map
		req.Settings = &monapi.SiteSettings{Pools: cm.Pools, Rules: cm.Rules, Trash: cm.Trash, Tier: cm.Tier, Compression: cm.Compression, Holds: current.Map().Holds, TrashHistory: cm.TrashHistory}
		req.Settings.HashedHomes = current.Map().HashedHomes
		return nil
	})
}

func rescueFiles(ctx context.Context, opt RejoinOptions, which rescue.Options) (_ *rescue.Report, err error) {
	from, err := stack.Connect(ctx, opt.Old.Conf, stack.Options{KeyFile: opt.KeyFile, Pools: opt.Old.Pools, Log: opt.Log})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := stack.Connect(ctx, opt.New.Conf, stack.Options{KeyFile: opt.KeyFile, Pools: opt.New.Pools, DirSync: true, Log: opt.Log})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	return rescue.Run(ctx, from, to, which)
}
