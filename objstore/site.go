package objstore

import (
	"fmt"
	"slices"
)

// SiteRole is a cluster's part in replication between two sites, or in a restore.
type SiteRole string

// The roles. Only the first two accept changes from clients.
const (
	SiteAlone      SiteRole = ""
	SitePrimary    SiteRole = "primary"
	SiteDemoted    SiteRole = "demoted" // the standby is receiving its last changes
	SiteStandby    SiteRole = "standby"
	SitePromoting  SiteRole = "promoting"
	SiteSuperseded SiteRole = "superseded" // the peer was promoted, and may lack some of its mail
	SiteRestoring  SiteRole = "restoring"
)

// Handover is the state of a planned switch once both sites have the same mail.
type Handover string

// The two sides of a handover.
const (
	HandoverSent     Handover = "sent"
	HandoverReceived Handover = "received"
)

// HandoverForked marks a site whose history has forked from its peer's, so that equal IDs
// may name different data. It ends when one site has a new, complete copy of the other.
const HandoverForked Handover = "forked"

// Site describes a cluster's relation to another site. It is zero if there never was one.
type Site struct {
	Role SiteRole `json:"role,omitempty"`
	// Peer is the FSID of the other site, or of the store that is being restored.
	Peer string `json:"peer,omitempty"`
	// Source identifies the backup or shipped state that is being restored.
	Source string `json:"source,omitempty"`
	// Since is the epoch in which Role or Source last changed.
	Since uint64 `json:"since"`
	// Term counts promotions. Of two primaries, the one with the higher term is current.
	Term uint64 `json:"term,omitempty"`

	Seeded   bool     `json:"seeded,omitempty"` // the cluster has had a complete copy
	Handover Handover `json:"handover,omitempty"`
	// ForkedAt is the time up to which the cluster was complete at its last promotion, in
	// seconds since 1970.
	ForkedAt int64 `json:"forked_at,omitempty"`

	// Chunk IDs contain session IDs. One site issues odd ones and the other even ones, and
	// sessions below FirstSession cannot write, because the copied mail may use their IDs.
	Parity       uint64 `json:"parity,omitempty"`
	FirstSession uint64 `json:"first_session,omitempty"`
}

// ErrReadOnlySite refuses a change. Its kind is Unavailable, so that mail is deferred.
var ErrReadOnlySite = fmt.Errorf("the cluster is read-only, because it is not the primary site or is being restored; see 'pillarbox status': %w", Unavailable)

// ReadOnly reports whether the cluster refuses changes from clients.
func (s Site) ReadOnly() bool { return s.Role != SiteAlone && s.Role != SitePrimary }

// Receives reports whether the cluster accepts copied state.
func (s Site) Receives() bool {
	return s.Role == SiteStandby || s.Role == SitePromoting || s.Role == SiteRestoring
}

// CheckSession fails unless a session may change the store. Session 0 is an OSD.
func (s Site) CheckSession(session uint64) error {
	switch {
	case s.ReadOnly():
		return ErrReadOnlySite
	case session != 0 && session < s.FirstSession:
		return fmt.Errorf("this client connected before the cluster received its mail; restart it: %w", Unavailable)
	}
	return nil
}

func (s Site) fault() string {
	switch {
	case !slices.Contains([]SiteRole{SiteAlone, SitePrimary, SiteDemoted, SiteStandby, SitePromoting, SiteSuperseded, SiteRestoring}, s.Role):
		return fmt.Sprintf("unknown site role %q", s.Role)
	case s.Role != SiteAlone && (s.Peer == "" || s.Since == 0), s.Parity > 1:
		return fmt.Sprintf("invalid site settings %+v", s)
	}
	return ""
}
