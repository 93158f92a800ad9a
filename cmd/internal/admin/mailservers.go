package admin

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"pillarbox/internal/host/mountpoint"
	"pillarbox/internal/monitoring/health"
	"pillarbox/mon/healthcode"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

const (
	mailServersTimeout = 10 * time.Second
	mailServersEvery   = time.Minute // for a command that watches health
)

// MailServerCheck returns the problems of this host's mail servers with the mounts that serves accepts.
type MailServerCheck func(ctx context.Context, serves func(point string) bool) []error

// mailServerFindings holds the last result of a MailServerCheck.
type mailServerFindings struct {
	mu       sync.Mutex
	read     time.Time
	problems []error
}

// ReportMailServers passes the problems of this host's mail servers to a cluster's monitors. It does
// nothing for a single-node store, without root, or with restricted credentials.
func (sel Selector) ReportMailServers(ctx context.Context) error {
	s, err := Open(sel)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // the response has arrived
	if s.cluster == nil || !s.examinesMailServers() {
		return nil
	}
	if self, err := s.cluster.member(); err != nil || self.Restricted() {
		return err
	}
	report := monapi.MailServerReport{}
	if report.Host, err = os.Hostname(); err != nil {
		return err
	}
	for _, problem := range s.mailServerProblems(ctx) {
		if p, ok := errors.AsType[*objstore.Problem](problem); ok {
			problem = p.Err
		}
		report.Faults = append(report.Faults, problem.Error())
	}
	ctx, cancel := context.WithTimeout(ctx, mailServersTimeout)
	defer cancel()
	return monapi.MailServersReport.Send(ctx, s.Command, report)
}

// examinesMailServers is true only for root, because nobody else can read the servers' settings.
func (s *Store) examinesMailServers() bool { return s.sel.MailServers != nil && os.Geteuid() == 0 }

// addMailServerChecks adds this host's current problems, in place of those that it has last reported.
func (s *Store) addMailServerChecks(ctx context.Context, st *monapi.Status) {
	if !s.examinesMailServers() {
		return
	}
	if host, err := os.Hostname(); err == nil {
		dropReported(st, host)
	}
	health.Raise(st, s.mailServerProblems(ctx)...)
}

// dropReported removes what the monitors know of one host's mail servers.
func dropReported(st *monapi.Status, host string) {
	i := slices.IndexFunc(st.Checks, func(c monapi.HealthCheck) bool { return c.Code == string(healthcode.MailServerUnsafe) })
	if i < 0 {
		return
	}
	check := &st.Checks[i]
	check.Detail = slices.DeleteFunc(check.Detail, func(line string) bool { return strings.HasPrefix(line, host+": ") })
	if len(check.Detail) > 0 {
		return
	}
	others := slices.Concat(st.Checks[:i], st.Checks[i+1:])
	st.Checks, st.Health = st.Checks[:0], monapi.HealthOK
	for _, c := range others {
		st.Add(c)
	}
}

func (s *Store) mailServerProblems(ctx context.Context) []error {
	found := &s.mailServers
	found.mu.Lock()
	defer found.mu.Unlock()
	if time.Since(found.read) > mailServersEvery {
		ctx, cancel := context.WithTimeout(ctx, mailServersTimeout)
		defer cancel()
		found.read, found.problems = time.Now(), s.sel.MailServers(ctx, s.isMountedOn)
	}
	return found.problems
}

func (s *Store) isMountedOn(point string) bool {
	dir, err := mountpoint.DirOf(point)
	if err != nil {
		return false
	}
	mounts, _ := s.Mounts() // it fails if this host has none
	return slices.ContainsFunc(mounts, func(m Mount) bool {
		own, err := m.Process()
		return err == nil && own == dir
	})
}
