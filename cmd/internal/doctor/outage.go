package doctor

import (
	"context"
	"slices"
	"strings"

	"pillarbox/cmd/internal/setup"
	"pillarbox/mon/healthcode"
)

// checkOutage is the part of the checks that keeps an outage of the mounts from bouncing mail.
// Health runs it every minute, so it reads a server's users only if its start order is missing.
func (h *Host) checkOutage(ctx context.Context, r *Result) {
	if p, err := h.postfix(); !r.failed(err) && p != nil {
		h.checkOutageFilters(ctx, p, r)
	}
	h.checkExim(ctx, r)
	for _, kind := range []struct {
		server *mailServer
		use    func(context.Context, *mount) (*mailServer, error)
	}{{postfixServer(ctx), h.postfixUse}, {dovecotServer(), h.dovecotUse}, {eximServer(), h.eximUse}} {
		u, err := kind.server.unit(ctx)
		if err != nil { // it is not installed, or systemd does not start it
			continue
		}
		for _, m := range h.mounts {
			if r.failed(m.unitErr) || u.waitsFor(m.Unit.name()) {
				continue
			}
			if server, err := kind.use(ctx, m); !r.failed(err) && server != nil {
				checkWaits(ctx, *server, m.Unit.name(), r)
			}
		}
	}
}

func (h *Host) reviewOutage(ctx context.Context) Result {
	return h.runCheck(ctx, check{"outage", (*Host).checkOutage})
}

// ReviewOutage examines the mail servers as if pillarbox-mount were running on a mount point.
func ReviewOutage(ctx context.Context, point string) setup.OutageReview {
	h := newHost(ctx, Options{})
	h.add(&service{Table: "mount", Settings: map[string][]string{"mountpoint": {point}}, Unit: unit{"Id": "pillarbox-mount.service"}})
	result := h.reviewOutage(ctx)
	review := setup.OutageReview{Unknown: result.Unknown}
	for _, f := range result.Findings {
		if f.Automatic {
			review.Automatic = append(review.Automatic, f.Problem)
		} else {
			review.Manual = append(review.Manual, f.Problem+" "+f.remedy())
		}
	}
	review.Fix = func(ctx context.Context) ([]string, error) {
		repair, err := PlanRepair(ctx, Report{Checks: []Result{result}})
		if repair == nil {
			return nil, err
		}
		if err := repair.Apply(ctx); err != nil {
			return nil, err
		}
		return repair.describe(), nil
	}
	return review
}

func (f Finding) remedy() string {
	if f.Fix == "" {
		return f.Advice
	}
	return strings.TrimSpace(f.Advice + " Run: " + f.Fix)
}

// describe lists what an applied repair has changed.
func (p *Repair) describe() (lines []string) {
	for _, file := range p.Files {
		lines = append(lines, "changed "+file.Path+":")
		for line := range strings.Lines(file.Diff) {
			isHeader := strings.HasPrefix(line, "+++ ") || strings.HasPrefix(line, "--- ") || strings.HasPrefix(line, "@@ ")
			line = strings.TrimSpace(line)
			if !isHeader && len(line) > 1 {
				lines = append(lines, "  "+line)
			}
		}
	}
	for _, command := range p.Commands {
		lines = append(lines, "ran: "+command)
	}
	if p.OldFiles != "" {
		lines = append(lines, "the old files are in "+p.OldFiles)
	}
	return lines
}

// OutageProblems returns the findings of checkOutage for health. It covers the running mounts that serves
// accepts, except those that were started by hand, as in a trial.
func OutageProblems(ctx context.Context, opt Options, serves func(point string) bool) (problems []error) {
	unknown := func(cause any) error {
		return healthcode.MailServerUnsafe.Errorf("cannot examine the mail servers: %v", cause)
	}
	h, err := Inspect(ctx, opt)
	if err != nil {
		return []error{unknown(err)}
	}
	h.mounts = slices.DeleteFunc(h.mounts, func(m *mount) bool { return !m.mounted || !serves(m.point) })
	if len(h.mounts) > 0 && h.settingsErr != nil {
		return []error{unknown(h.settingsErr)}
	}
	h.mounts = slices.DeleteFunc(h.mounts, func(m *mount) bool { return m.Origin == byHand })
	if len(h.mounts) == 0 {
		return nil
	}
	result := h.reviewOutage(ctx)
	for _, f := range result.Findings {
		problems = append(problems, healthcode.MailServerUnsafe.Errorf("%s", f.Problem))
	}
	for _, cause := range result.Unknown {
		problems = append(problems, unknown(cause))
	}
	return problems
}
