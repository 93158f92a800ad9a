package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/terminal"
	"pillarbox/mon"
)

// event is the reason for a message.
type event string

const (
	eventTest     event = "test"
	eventChange   event = "change"
	eventReminder event = "reminder"
	eventRecovery event = "recovery"
)

// message is an alert, and the JSON document that a URL receives.
type message struct {
	Event   event     `json:"event"`
	Host    string    `json:"host"`
	Time    time.Time `json:"time"`
	Health  string    `json:"health,omitempty"`
	Codes   []string  `json:"codes,omitempty"`
	Subject string    `json:"subject"`
	Text    string    `json:"text"`
}

func (m *message) setSubject(text string) {
	m.Subject = fmt.Sprintf("%.200s", terminal.Escape("Pillarbox on "+m.Host+": "+text))
}

func testMessage(host string) message {
	m := message{Event: eventTest, Host: host, Time: time.Now(), Text: "Alerts from " + host + " will arrive like this message. No action is needed.\n"}
	m.setSubject("test message")
	return m
}

// compose describes the current problems, errors first, and names those that have ended.
func compose(e event, v view, problems []problem, ended []string) message {
	m := message{Event: e, Host: v.host, Time: v.time, Health: mon.HealthOK}
	problems = slices.SortedStableFunc(slices.Values(problems), func(a, b problem) int {
		return cmp.Or(cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Code, b.Code)) // HEALTH_ERR sorts first
	})
	var paragraphs []string
	failed := failedHosts(problems)
	if failed != "" {
		paragraphs = append(paragraphs, "Services are down on "+failed+". First check that machine's power, network and services. The other problems may end with this one.")
	}
	for _, p := range problems {
		if !slices.Contains(m.Codes, p.Code) {
			m.Codes = append(m.Codes, p.Code)
			paragraphs = append(paragraphs, describe(p, problems, v.singleNode))
		}
	}
	if len(ended) > 0 {
		paragraphs = append(paragraphs, "No longer reported: "+terminal.Escape(strings.Join(ended, ", ")))
	}
	subject := "recovered"
	switch {
	case len(problems) > 0:
		m.Health = problems[0].Severity
		subject = m.Health + " " + strings.Join(m.Codes, ", ")
		paragraphs = append(paragraphs, "For the current state, run `pillarbox health detail` on a server.")
	case len(v.store) > 0:
		m.Health = mon.HealthWarn
		paragraphs = append(paragraphs, "Health still warns, because data is moving or a planned stop is under way.")
	default:
		paragraphs = append(paragraphs, "The store is healthy.")
	}
	if failed != "" {
		subject = "trouble on " + failed + ": " + subject
	}
	if e == eventReminder {
		subject = "still " + subject
	}
	m.setSubject(subject)
	m.Text = strings.Join(paragraphs, "\n\n") + "\n"
	return m
}

// failedHosts lists the hosts on which an OSD or a mount is down.
func failedHosts(problems []problem) string {
	var hosts []string
	for _, p := range problems {
		isDown := p.Code == string(healthcode.OSDDown) || p.Code == string(healthcode.MountDown)
		if isDown && len(p.Subjects) > 0 {
			hosts = union(hosts, []string{terminal.Escape(p.Subjects[0].Host)})
		}
	}
	return strings.Join(hosts, ", ")
}

// describe gives the cause and the remedy of all problems with the code of first.
func describe(first problem, problems []problem, singleNode bool) string {
	lines := []string{first.Code + ": " + first.Summary}
	for _, p := range problems {
		if p.Code != first.Code {
			continue
		}
		for _, detail := range p.Detail {
			if p.Host != "" {
				detail = "on " + p.Host + ": " + detail
			}
			lines = append(lines, detail)
		}
	}
	lines = append(lines, "Since: "+first.First.UTC().Format(time.DateTime)+" UTC")
	if text := remedy(first.Code, singleNode); text != "" {
		lines = append(lines, "Remedy: "+text)
	}
	for i := range lines {
		lines[i] = terminal.Escape(lines[i])
	}
	return strings.Join(lines, "\n  ")
}
