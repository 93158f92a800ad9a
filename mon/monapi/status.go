package monapi

import (
	"fmt"
	"slices"

	"pillarbox/internal/core/terminal"
	"pillarbox/mon/healthcode"
	"pillarbox/objstore"
)

// Status is the cluster at a glance.
type Status struct {
	FSID   string              `json:"fsid"`
	Epoch  uint64              `json:"epoch"`
	Health string              `json:"health"` // HEALTH_OK, HEALTH_WARN or HEALTH_ERR
	Checks []HealthCheck       `json:"checks"`
	Mons   []objstore.MonInfo  `json:"mons"`
	Away   []string            `json:"mons_away,omitempty"` // those of them that are down
	OSDs   []OSDStatus         `json:"osds"`
	Pools  []objstore.Pool     `json:"pools"`
	Rules  []objstore.PoolRule `json:"pool_rules,omitempty"`
	Flags  []string            `json:"flags,omitempty"`
	Ratios objstore.Ratios     `json:"ratios"` // of full disks
	Total  uint64              `json:"total_bytes"`
	Free   uint64              `json:"free_bytes"`

	Backup   *BackupStatus   `json:"backup,omitempty"`
	Shipping *ShippingStatus `json:"shipping,omitempty"` // of a cluster with the flag "shipped"
	Site     *SiteStatus     `json:"site,omitempty"`     // of a cluster with a site role

	Pending  []objstore.Shortening `json:"pending_retentions,omitempty"`
	Erasures []AnnouncedErasure    `json:"recent_erasures,omitempty"`

	Stop *StopReservation `json:"stop_reservation,omitempty"`

	NearQuotas []NearQuota `json:"near_quotas,omitempty"` // those that QUOTA_NEARFULL lists

	Uncovered *int64 `json:"uncovered_files,omitempty"` // that log shipping leaves out; nil while unknown

	BackgroundRatio float64 `json:"background_ratio,omitempty"`
}

// HealthCheck is one thing that is not as it should be. Codes are stable.
type HealthCheck struct {
	Code     string   `json:"code"`
	Severity string   `json:"severity"` // HEALTH_WARN or HEALTH_ERR
	Summary  string   `json:"summary"`
	Detail   []string `json:"detail,omitempty"`

	// Planned marks a warning that a reserved stop, such as a reboot, fully explains. The mark
	// ends with the time limit of the reservation.
	Planned bool `json:"planned,omitempty"`

	// Subjects describes the first details, one each.
	Subjects []HealthSubject `json:"subjects,omitempty"`
}

// OSDStatus is an OSD as the map has it, with its last report.
type OSDStatus struct {
	objstore.OSDInfo
	Report *Report `json:"report,omitempty"` // nil: it is not there
}

// CodeDamage is the health code for chunks that have no good copy.
const CodeDamage = "OSD_SCRUB_ERRORS"

// The severities of health.
const (
	HealthOK   = "HEALTH_OK"
	HealthWarn = healthcode.Warn
	HealthErr  = healthcode.Err
)

// Add raises a health check. The details of checks with the same code are merged.
func (st *Status) Add(c HealthCheck) {
	if st.Health == "" || st.Health == HealthOK || c.Severity == HealthErr {
		st.Health = c.Severity
	}
	i := slices.IndexFunc(st.Checks, func(o HealthCheck) bool { return o.Code == c.Code })
	if i < 0 {
		st.Checks = append(st.Checks, c)
		return
	}
	if old := &st.Checks[i]; len(old.Subjects) == len(old.Detail) {
		old.Subjects = slices.Concat(old.Subjects, c.Subjects)
	}
	st.Checks[i].Detail = append(st.Checks[i].Detail, c.Detail...)
	st.Checks[i].Planned = st.Checks[i].Planned && c.Planned
	if c.Severity == HealthErr {
		st.Checks[i].Severity = HealthErr
	}
}

// CodeUnrepaired is the health code for damaged chunks that may have a good copy.
const CodeUnrepaired = "CHUNKS_UNREPAIRED"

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

// NearQuota is an account or a domain that has used most of its quota.
type NearQuota struct {
	Dir     objstore.Ino `json:"inode"`
	Percent int          `json:"percent"`         // at most 100
	Files   bool         `json:"files,omitempty"` // the limit on files is nearer than the limit on bytes
}
