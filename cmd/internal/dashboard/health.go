package dashboard

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"pillarbox/cmd/internal/dashboard/api/apiv1"
	"pillarbox/internal/core/terminal"
	"pillarbox/internal/monitoring/health"
	"pillarbox/internal/ops/access"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// tone is how good a state is. Its value is a CSS class.
type tone string

const (
	toneOK      tone = "ok"
	toneWarn    tone = "warn"
	toneError   tone = "error"
	toneUnknown tone = "unknown"
)

// rank orders tones by urgency. An unknown state may hide an error, so it outranks a warning.
func (t tone) rank() int { return slices.Index([]tone{toneOK, toneWarn, toneUnknown, toneError}, t) }

// Label names a state of health.
func (t tone) Label() string {
	return map[tone]string{toneOK: "Healthy", toneWarn: "Warning", toneError: "Error", toneUnknown: "Unknown"}[t]
}

type problem struct {
	Tone                  tone
	Code, Summary, Remedy string
	Detail                []string
}

type healthView struct {
	Tone     tone
	Problems []problem // the most urgent first

	verdict string // stands for the problems that a token may not see
}

// Verdict says in one sentence what the problems mean for mail.
func (h healthView) Verdict() string {
	has := func(codes ...string) bool {
		return slices.ContainsFunc(h.Problems, func(p problem) bool { return slices.Contains(codes, p.Code) })
	}
	switch {
	case h.verdict != "":
		return h.verdict
	case h.Tone == toneOK:
		return "All health checks pass."
	case has(monapi.CodeDamage, "POOL_DAMAGED", "PG_INCONSISTENT"):
		return "Some mail is damaged or inconsistent."
	case h.Tone == toneUnknown:
		return "The dashboard cannot tell whether mail is safe."
	case h.Tone == toneError || has("PG_AVAILABILITY"):
		return "Some mail may be unavailable, and deliveries may be deferred."
	case has("OSD_DOWN", "PG_DEGRADED", "POOL_TOO_FEW_OSDS", "POOL_NO_REDUNDANCY"):
		return "Mail is less protected than it should be."
	case has("POOL_BEHIND", "POOL_BACKLOG", "POOL_NOT_COVERED", "POOL_NOT_SHIPPED", "POOL_REFUSED"):
		return "The off-site copy lacks some mail."
	}
	return "No check reports missing copies, but the store needs attention."
}

// healthFor is healthOf for a token. One with domains gets only the tone and the verdict.
func healthFor(g access.Grant, r reading, singleNode bool) healthView {
	if g.May(access.ViewStore) {
		return healthOf(&r, singleNode)
	}
	visible := func(checks []monapi.HealthCheck) []monapi.HealthCheck {
		return slices.DeleteFunc(slices.Clone(checks), func(c monapi.HealthCheck) bool { return !g.SeesCheck(c) })
	}
	if r.status != nil {
		r.status = &monapi.Status{Checks: visible(r.status.Checks)}
	}
	r.mountChecks = visible(r.mountChecks)
	h := healthOf(&r, singleNode)
	if h.Tone == toneOK {
		return healthView{Tone: toneOK, verdict: "The store is working."}
	}
	return healthView{Tone: h.Tone, verdict: h.Verdict()}
}

func (s *server) apiHealth(g access.Grant) apiv1.Health {
	h := healthFor(g, s.poller.current(time.Now()).reading, s.store.admin.SingleNode())
	health := apiv1.Health{Status: apiv1.HealthStatus(h.Tone), Summary: h.Verdict()}
	for _, p := range h.Problems {
		health.Problems = append(health.Problems, apiv1.Problem{Code: p.Code, Summary: p.Summary, Detail: p.Detail})
	}
	return health
}

// healthOf is OK only if every source has responded and none reports a problem.
func healthOf(r *reading, singleNode bool) healthView {
	var list []problem
	unknown := func(summary, remedy string, err error) {
		p := problem{Tone: toneUnknown, Summary: summary, Remedy: remedy}
		if err != nil {
			p.Detail = []string{terminal.OneLine(err)}
		}
		list = append(list, p)
	}
	if errors.Is(r.statusErr, objstore.NotPermitted) {
		unknown("the monitors refuse the dashboard's credentials", "Restart the dashboard with a valid admin's credentials in `--conf`.", r.statusErr)
	} else if r.statusErr != nil {
		unknown("the monitors do not respond", "Start the monitors that are down, and check the network between them and this host.", r.statusErr)
	}
	if r.mountErr != nil {
		unknown("the mount does not respond", "Read the mount's log, and start it if it has stopped.", r.mountErr)
	}
	if r.status == nil && len(list) == 0 {
		unknown("there is no recent reading of the store", "Wait a few seconds. If this persists, run `pillarbox health detail`.", nil)
	}
	var all monapi.Status
	if r.status != nil {
		for _, c := range r.status.Checks {
			c.Detail = slices.Clone(c.Detail) // Add appends to it
			all.Add(c)
		}
	}
	for _, c := range r.mountChecks {
		all.Add(c)
	}
	for _, c := range all.Checks {
		p := problem{Tone: toneError, Code: c.Code, Summary: c.Summary, Detail: c.Detail}
		if c.Severity == monapi.HealthWarn {
			p.Tone = toneWarn
		}
		p.Remedy = cmp.Or(health.Remedy(c.Code, singleNode), "This code is from a newer release. Look it up in that release's list of health codes.")
		list = append(list, p)
	}
	if len(list) == 0 {
		return healthView{Tone: toneOK}
	}
	slices.SortStableFunc(list, func(a, b problem) int { return b.Tone.rank() - a.Tone.rank() })
	return healthView{Tone: list[0].Tone, Problems: list}
}
