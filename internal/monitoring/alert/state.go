package alert

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"pillarbox/internal/core/terminal"
	"pillarbox/mon/monapi"
)

const (
	remindAfter = 24 * time.Hour
	// claimTime is how long the other hosts leave a message to one that may have died while sending it.
	claimTime = 2 * sendTimeout
)

// State is the record that the hosts share.
type State struct {
	Recipients []Recipient          `json:"recipients,omitempty"`
	Heartbeat  Destination          `json:"heartbeat,omitempty"`
	Route      *Route               `json:"route,omitempty"`     // of mail; see Untested
	Configured time.Time            `json:"configured,omitzero"` // the last change of the destinations
	Checked    map[string]time.Time `json:"checked,omitempty"`   // the last check of each host
	Problems   []problem            `json:"problems,omitempty"`
}

// Enabled reports whether the hosts have anything to send.
func (s *State) Enabled() bool { return len(s.Recipients) > 0 || s.Heartbeat != "" }

func (s *State) recipient(to Destination) *Recipient {
	if i := slices.IndexFunc(s.Recipients, func(r Recipient) bool { return r.To == to }); i >= 0 {
		return &s.Recipients[i]
	}
	return nil
}

// Label names a destination. It adds the position in the list if another URL has the same host.
func (s *State) Label(to Destination) string {
	looksAlike := func(r Recipient) bool { return r.To != to && r.To.String() == to.String() }
	if !slices.ContainsFunc(s.Recipients, looksAlike) {
		return to.String()
	}
	return fmt.Sprintf("%s (destination %d)", to, 1+slices.IndexFunc(s.Recipients, func(r Recipient) bool { return r.To == to }))
}

// merge adds the messages that a host has sent, or has failed to send, without the monitors.
func (s *State) merge(own State) {
	for _, mine := range own.Recipients {
		r := s.recipient(mine.To)
		if r == nil || r.Sent.After(mine.Sent) {
			continue
		}
		reported := severities{}
		maps.Copy(reported, r.Reported)
		maps.Copy(reported, mine.Reported)
		r.Reported, r.Sent, r.Missed = reported, mine.Sent, union(r.Missed, mine.Missed)
	}
}

// observe records a check, and claims the messages that are due.
func (s *State) observe(v view, delay time.Duration) (due []delivery) {
	if s.Checked == nil {
		s.Checked = map[string]time.Time{}
	}
	s.Checked[v.host] = v.time
	maps.DeleteFunc(s.Checked, func(_ string, t time.Time) bool { return v.since(t) > hostRetention })
	s.Problems = track(s.Problems, v, delay)
	for i := range s.Recipients {
		if d, ok := s.Recipients[i].claim(v, s.Problems); ok {
			due = append(due, d)
		}
	}
	return due
}

// severities has the highest severity of each problem, by its name.
type severities map[string]string

func severitiesOf(problems []problem) severities {
	s := severities{}
	for _, p := range problems {
		if s[p.name()] != monapi.HealthErr {
			s[p.name()] = p.Severity
		}
	}
	return s
}

func (s severities) names() []string { return slices.Collect(maps.Keys(s)) }

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// Recipient is a destination with the messages that it has received.
type Recipient struct {
	To       Destination       `json:"to"`
	Reported severities        `json:"reported,omitempty"` // in the last message
	Sent     time.Time         `json:"sent,omitzero"`
	Erasure  int64             `json:"erasure,omitempty"`  // the newest that it has heard of; the time of a monapi.AnnouncedErasure
	Missed   []string          `json:"missed,omitempty"`   // the problems in messages that have failed since
	Failures map[string]string `json:"failures,omitempty"` // of those messages, by host
	Sender   string            `json:"sender,omitempty"`   // the host that is sending
	Claimed  time.Time         `json:"claimed,omitzero"`
}

// delivery is a message for one destination.
type delivery struct {
	message
	erasure int64 // set for a notice of erasures
	to      Destination
	reports severities
	err     error
}

// claim returns the message that this host must send, if any.
func (r *Recipient) claim(v view, problems []problem) (_ delivery, due bool) {
	if r.Sender != "" && r.Sender != v.host && v.since(r.Claimed) < claimTime {
		return delivery{}, false
	}
	confirmed := slices.DeleteFunc(slices.Clone(problems), func(p problem) bool { return !p.Confirmed })
	current := severitiesOf(confirmed)
	ended := slices.DeleteFunc(union(r.Reported.names(), r.Missed), func(name string) bool { return current[name] != "" })
	// Good news waits while another problem may be beginning or ending.
	unsettled := func(p problem) bool { return !p.Confirmed || !p.Last.Equal(v.time) && !v.hides(p) }
	improved := len(ended) > 0 && !slices.ContainsFunc(problems, unsettled)
	var e event
	switch {
	case improved && len(current) == 0:
		e = eventRecovery
	case improved || slices.ContainsFunc(current.names(), func(name string) bool { return current[name] != r.Reported[name] }):
		e = eventChange
	case len(current) > 0 && v.since(r.Sent) >= remindAfter:
		e = eventReminder
	}
	d, due := r.erasureNotice(v)
	if e != "" { // the notice follows with the next check
		d, due = delivery{message: compose(e, v, judge(v, problems, r.Reported), confirmed, ended), to: r.To, reports: current}, true
	}
	if due && r.Failures[v.host] == "" { // a host that cannot send must not keep the others from it
		r.Sender, r.Claimed = v.host, v.time
	}
	return d, due
}

// finish records the outcome of a delivery.
func (r *Recipient) finish(d delivery) {
	if r.Sender == d.Host {
		r.Sender, r.Claimed = "", time.Time{}
	}
	if d.err == nil && d.erasure != 0 {
		r.Erasure, r.Failures = max(r.Erasure, d.erasure), nil
		return
	} else if d.err == nil {
		r.Reported, r.Sent, r.Missed, r.Failures = d.reports, d.Time, nil, nil
		return
	}
	if r.Sent.After(d.Time) && maps.Equal(r.Reported, d.reports) {
		return // another host has sent it meanwhile
	}
	if r.Failures == nil {
		r.Failures = map[string]string{}
	}
	r.Missed, r.Failures[d.Host] = union(r.Missed, d.reports.names()), terminal.OneLine(d.err)
}
