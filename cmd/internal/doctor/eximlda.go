package doctor

import (
	"regexp"
	"slices"
	"strings"
)

// ldaTransports returns the transports that run dovecot-lda and that a router may choose.
func (e *eximSettings) ldaTransports() (transports []eximDriver) {
	for _, t := range e.transports {
		chooses := func(router eximDriver) bool {
			name := router.options["transport"]
			return name == t.name || strings.Contains(name, "$")
		}
		if t.isDovecotLDA() && slices.ContainsFunc(e.routers, chooses) {
			transports = append(transports, t)
		}
	}
	return transports
}

// shellExit matches a script that outlives its command. A shell may exec its last command.
var shellExit = regexp.MustCompile(`(?:\|\||;)\s*exit\b *(\d*)`)

// crashStatuses are a shell's exit statuses for SIGABRT, SIGBUS, SIGKILL and SIGSEGV.
var crashStatuses = []string{"134", "135", "137", "139"}

// keepsMailAfterSignal reports whether a pipe transport leaves a message in the queue if its agent crashes.
func (d eximDriver) keepsMailAfterSignal() bool {
	exit := shellExit.FindStringSubmatch(d.options["command"])
	if exit == nil {
		return d.has("freeze_signal")
	}
	statuses := crashStatuses
	if exit[1] != "" {
		statuses = exit[1:]
	}
	return d.defers(statuses...)
}

// defers reports whether a pipe transport takes each of these exit statuses for a temporary failure.
func (d eximDriver) defers(statuses ...string) bool {
	temporary := strings.Fields(strings.ReplaceAll(d.options["temp_errors"], ":", " "))
	bounces := func(status string) bool { return !slices.Contains(temporary, status) }
	return d.options["temp_errors"] == "*" || !slices.ContainsFunc(statuses, bounces)
}

func (d eximDriver) checkLDA(r *Result) {
	r.examined("the transport %s", d.name)
	const advice = "Deliver over LMTP, or copy the manual's command and temp_errors (docs/guides/mail-servers.md#exim-with-dovecot-lda). Then reload Exim."
	switch {
	case d.has("ignore_status"):
		r.advise("Remove ignore_status, and reload Exim.", "Exim's transport %s discards mail that dovecot-lda cannot store.", d.name)
	case !d.defers("75"):
		r.advise(advice, "Exim's transport %s bounces mail in an outage, because its temp_errors lack 75.", d.name)
	case !d.keepsMailAfterSignal():
		r.advise(advice, "Exim's transport %s bounces mail if dovecot-lda dies of a signal, which can happen in an outage.", d.name)
	}
}
