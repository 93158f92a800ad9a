package monapi

import (
	"encoding/json"
	"time"

	"pillarbox/objstore"
)

// The commands behind replication between sites and restores. Programs send them all the
// time, so the audit log records only changes of the role.
var (
	SiteSet    = declare[SiteChange, *objstore.Map](Spec{Name: "site set", Access: AdminQuery})
	SiteReport = declare[SiteProgress, None](Spec{Name: "site report", Access: AdminQuery})
	SiteGet    = declareBare[SiteState](Spec{Name: "site get", Access: AdminQuery})
	SiteUsers  = declare[SiteUserBatch, None](Spec{Name: "site users", Access: AdminQuery})
)

// SourceReplaced is the Site.Source of a cluster that ShipReplaced has made read-only.
// If it has no standby, Site.Peer is its own FSID.
const SourceReplaced = "replaced"

// SiteChange replaces the parts of the map that concern another site. It fails with Stale
// unless the map has the given epoch. The monitor sets Site.Since and Site.FirstSession.
type SiteChange struct {
	Epoch    uint64          `json:"epoch"`
	Site     objstore.Site   `json:"site"`
	Settings *SiteSettings   `json:"settings,omitempty"`
	Session  uint64          `json:"session,omitempty"` // new session IDs must exceed it
	Ratios   objstore.Ratios `json:"ratios,omitzero"`   // with Settings: for a cluster that has set none
}

// SiteSettings are the settings that belong to the mail, and not to the machines.
type SiteSettings struct {
	Pools       []objstore.Pool      `json:"pools"`
	Rules       []objstore.PoolRule  `json:"rules"`
	Trash       objstore.TrashRules  `json:"trash"`
	Holds       objstore.Holds       `json:"holds,omitempty"`
	Tier        objstore.TierRules   `json:"tier"`
	Compression objstore.Compression `json:"compression"`

	HashedHomes  bool                  `json:"hashed_homes,omitempty"`
	TrashHistory objstore.TrashHistory `json:"trash_history,omitzero"`
	Format       int                   `json:"format,omitempty"` // of the map that the mail comes from
}

// SiteProgress is a report of 'pillarbox replicate'.
type SiteProgress struct {
	Since   uint64 `json:"since"`             // of the receiving cluster's role
	Contact bool   `json:"contact,omitempty"` // the peer's monitors respond
	Silent  bool   `json:"silent,omitempty"`  // they were asked, and did not
	Session uint64 `json:"session,omitempty"` // the peer's last session ID
	Groups  int    `json:"groups,omitempty"`  // of the primary's metadata pool; 0 keeps the last value
	Problem string `json:"problem,omitempty"`

	// The standby has all changes up to AsOf, which was Lag ago. Zero keeps the last value.
	AsOf time.Time     `json:"as_of,omitzero"`
	Lag  time.Duration `json:"lag,omitempty"`
	// Missing lists the chunks that are unreadable at the primary. Nil keeps the last list.
	Missing []objstore.ChunkID `json:"missing"`
	// KeyHolders are the standby's, for the primary. Nil keeps the last list.
	KeyHolders []ClientInfo `json:"key_holders,omitzero"`
}

// SiteUserBatch changes the S3 users of a cluster that receives mail.
type SiteUserBatch struct {
	Since  uint64            `json:"since"`
	Remove []string          `json:"remove,omitempty"`
	Put    []json.RawMessage `json:"put,omitempty"` // values of S3User, with secrets in clear
}

func (r *SiteChange) params() []param    { return document("change", r) }
func (r *SiteProgress) params() []param  { return document("progress", r) }
func (r *SiteUserBatch) params() []param { return document("secret-users", r) }

// document sends a whole request as one option in JSON.
func document[T SiteChange | SiteProgress | SiteUserBatch | HostReport | Alerts | AlertReport | KeptAlerts | GrowthReport | MailServerReport | AccessTokens](name string, r *T) []param {
	p := arg(r, codec[T]{
		func(v T) string { b, _ := json.Marshal(v); return string(b) }, // these types always encode
		func(s string) (v T, _ error) {
			if err := json.Unmarshal([]byte(s), &v); err != nil {
				return v, invalid("option %s: %v", name, err)
			}
			return v, nil
		},
	})
	p.option = name
	return []param{p}
}

// SiteStatus is a cluster's role, and the progress that 'pillarbox replicate' last reported.
type SiteStatus struct {
	Role       objstore.SiteRole  `json:"role"`
	Peer       string             `json:"peer"`
	AsOf       time.Time          `json:"as_of,omitzero"`        // the standby has everything that was committed by then
	LagSeconds *int64             `json:"lag_seconds,omitempty"` // the age of AsOf; nil if it is unknown
	Contact    time.Time          `json:"last_contact,omitzero"` // with the peer's monitors
	Silence    time.Time          `json:"last_failed_contact,omitzero"`
	Problem    string             `json:"problem,omitempty"`
	Missing    []objstore.ChunkID `json:"missing_chunks,omitempty"` // unreadable at the primary
	PeerGroups int                `json:"peer_groups,omitempty"`    // of its metadata pool, when this site last followed it
}

// SiteState is what the programs that manage a site need to know.
type SiteState struct {
	Map     *objstore.Map `json:"map"`
	Status  SiteStatus    `json:"status"`
	Session uint64        `json:"session"` // the last ID that is used up
	Now     time.Time     `json:"now"`
	Backups *BackupPolicy `json:"backups,omitempty"`

	// DefaultBackupAge means that health expects backups although Backups is nil.
	DefaultBackupAge bool `json:"default_backup_age,omitempty"`

	Damaged map[int][]objstore.ChunkID `json:"damaged,omitempty"` // Report.BadChunks, by OSD
	Lost    int                        `json:"lost,omitempty"`    // the most chunks that an OSD reports as lost
}
