package doctor

import (
	"cmp"
	"context"
	"slices"

	"pillarbox/internal/host/program"
	"pillarbox/internal/mailserver/dovecot"
	"pillarbox/internal/mailserver/postfix"
)

// checkMailFlow requires running mail servers, and traces sample addresses through them.
func (h *Host) checkMailFlow(ctx context.Context, r *Result) {
	if len(h.mounts) == 0 || h.isStandby() {
		return
	}
	used := map[string]mailServer{}
	for _, m := range h.mounts {
		if r.failed(m.requireMounted()) {
			return
		}
		for _, server := range h.mailServers(ctx, m, r) {
			used[server.Name] = server
		}
	}
	t := &tracer{host: h, result: r}
	if server, ok := used["Dovecot"]; ok {
		t.dovecot = h.runningDovecot(ctx, server, r)
	}
	samples := h.sampleStore(r)
	exim, hasExim := used["Exim"]
	if e, err := h.exim(); !r.failed(err) && e != nil && !hasExim && t.dovecot != nil && e.passesToDovecot() {
		exim, hasExim = *eximServer(), true
	}
	if hasExim {
		h.traceExim(ctx, exim, t.dovecot, samples, r)
	}
	_, hasPostfix := used["Postfix"]
	if p, err := h.postfix(); !r.failed(err) && p != nil {
		mailboxes, err := h.mailboxes()
		r.failed(err)
		t.server, t.route, t.postfix = "Postfix", p.Route, p
		t.traceAll(ctx, append(sampleMailboxes(mailboxes), samples...))
		hasPostfix = hasPostfix || t.routed > 0 // with LMTP, Postfix itself does not use the mount
	}
	switch {
	case hasPostfix:
		if running, err := postfix.IsRunning(ctx); !r.failed(err) {
			requireRunning(ctx, *postfixServer(ctx), running, r)
		}
	case hasExim:
		return
	case t.dovecot != nil:
		t.traceInboxes(ctx, samples)
		if !h.receivesFromOtherHosts(ctx, t.dovecot.Settings) {
			r.unknown("no Postfix or Exim of this host delivers to the store: %s", cmp.Or(t.obstacle, "check the delivering server by hand"))
		}
		r.examined("reading only (this host delivers no mail)")
	default:
		return // start-order reports a mount without mail servers
	}
	t.conclude()
}

func (h *Host) traceExim(ctx context.Context, server mailServer, d *dovecot.Instance, samples []sample, r *Result) {
	if u, err := server.unit(ctx); !r.failed(err) {
		requireRunning(ctx, server, u.running(), r)
	}
	if e, err := h.exim(); !r.failed(err) {
		t := &tracer{host: h, result: r, dovecot: d, server: server.Name, route: e.route}
		t.traceAll(ctx, samples)
		t.conclude()
	}
}

// isStandby reports whether the host only mounts stores that accept no mail until they are promoted.
func (h *Host) isStandby() bool {
	return !slices.ContainsFunc(h.stores(), func(s store) bool { return !s.readOnly })
}

// receivesFromOtherHosts reports whether mail can arrive without a delivering server on this host.
func (h *Host) receivesFromOtherHosts(ctx context.Context, d *dovecot.Settings) bool {
	return d.HasLMTPPort() ||
		slices.ContainsFunc(h.mounts, func(m *mount) bool {
			_, readOnly := m.Settings["ro"]
			several, err := h.severalMailHosts(ctx, m)
			return readOnly || several || err != nil // a mail host may not count the others
		})
}

// runningDovecot returns nil if Dovecot is stopped.
func (h *Host) runningDovecot(ctx context.Context, server mailServer, r *Result) *dovecot.Instance {
	d, err := h.dovecot()
	if r.failed(err) {
		return nil
	}
	instance, err := d.Instance(ctx)
	if r.failed(err) || !requireRunning(ctx, server, instance != nil, r) {
		return nil
	}
	if !d.ServesLogins() {
		r.examined("delivery only (Dovecot serves neither IMAP nor POP3)")
	}
	for _, s := range d.LocationsOfProtocols() {
		r.unknown("%s may name another inbox than the one that doveadm reports", s)
	}
	return instance
}

func requireRunning(ctx context.Context, server mailServer, running bool, r *Result) bool {
	if running {
		return true
	}
	if u, err := server.unit(ctx); err != nil {
		r.advise("Start it.", "%s is not running.", server.Name)
	} else { // the unit may be active although its process has ended
		r.fix(program.Line("systemctl restart %s", u.name()), "%s is not running.", server.Name)
	}
	return false
}
