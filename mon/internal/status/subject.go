package status

import (
	"fmt"

	"pillarbox/internal/core/healthcode"
	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
)

// HealthSubject is the daemon, mount, account or domain that a detail of a health check describes.
type HealthSubject struct {
	Daemon string `json:"daemon,omitempty"`
	Host   string `json:"host,omitempty"` // of an OSD or a mount

	Dir  objstore.Ino `json:"inode,omitempty"` // of an account or a domain
	Path string       `json:"path,omitempty"`  // of Dir; the monitors do not know it
	Full bool         `json:"full,omitempty"`  // Dir has used all of its quota
}

// IsDomain tells a domain from an account.
func (s HealthSubject) IsDomain() bool { return s.Dir != 0 && s.Dir.Volume() == objstore.RootVolume }

// DirName returns the words with which a detail names Dir.
func (s HealthSubject) DirName() string {
	kind := "account"
	if s.IsDomain() {
		kind = "domain"
	}
	if s.Path == "" {
		return fmt.Sprintf("%s with inode %d", kind, uint64(s.Dir))
	}
	return kind + " " + terminal.Quote(s.Path)
}

// Finding is one detail of a health check.
type Finding struct {
	Subject HealthSubject
	Text    string
}

// AboutOSD returns a finding that has an OSD as its subject.
func AboutOSD(o objstore.OSDInfo, text string) Finding {
	return Finding{HealthSubject{Daemon: fmt.Sprintf("osd.%d", o.ID), Host: o.Host}, text}
}

// NoteFindings is Note for details that have subjects.
func NoteFindings(st *Status, code objstore.HealthCode, summary string, findings []Finding) {
	if len(findings) == 0 {
		return
	}
	c := HealthCheck{Code: string(code), Severity: healthcode.Severity(code, healthcode.Confirmed), Summary: fmt.Sprintf(summary, len(findings))}
	for _, f := range findings {
		c.Detail, c.Subjects = append(c.Detail, f.Text), append(c.Subjects, f.Subject)
	}
	st.Add(c)
}
