package monrebuild

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"pillarbox/internal/core/plural"
	"pillarbox/mon"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
)

const (
	// epochGap separates the new map from all that the old monitors may have
	// published. An epoch divided by it therefore counts the earlier rebuilds.
	epochGap = 1_000_000

	// sessionGap is the number of session IDs that a rebuild skips, of 16 million.
	sessionGap = 1 << 17
)

// Item is a part of the monitors' state that the OSDs do not hold.
type Item string

// The items.
const (
	Certificates Item = "certificates"
	Tokens       Item = "tokens"
	S3Users      Item = "s3_users"
	AuditLog     Item = "audit_log"
	ClientList   Item = "client_list"
	BackupMaxAge Item = "backup_max_age"
	BackupTimes  Item = "backup_times"
	MapChanges   Item = "map_changes" // a member has, or may have, a newer map than the chosen one
)

// Sources are the inputs of Combine.
type Sources struct {
	Reports []*Report
	Monitor *mon.Contents // of an old monitor; may be nil
	Backup  *Backup       // may be nil

	MapFrom *int // the OSD whose map to use; nil for the newest map
	Force   bool // accept too few reports
	Now     time.Time
}

// Result describes the state of the new monitor.
type Result struct {
	FSID      string   `json:"fsid"`
	MapFrom   string   `json:"map_from"`   // an OSD's name, or "monitor"
	MapEpoch  uint64   `json:"map_epoch"`  // of that map
	SeenEpoch uint64   `json:"seen_epoch"` // the highest in any source
	Epoch     uint64   `json:"epoch"`      // of the new monitor's first map
	Session   uint64   `json:"session"`    // new sessions have higher IDs
	OSDs      []int    `json:"osds"`       // all in the map
	Missing   []int    `json:"missing"`    // of OSDs, those without a current report
	Revoked   []string `json:"revoked"`    // names that the old authority had revoked
	S3Users   int      `json:"s3_users"`
	Lost      []Item   `json:"lost"`
}

// Plan is the state of the new monitor.
type Plan struct {
	Result
	Contents *mon.Contents

	// Compared is the epoch of the newest map that Combine has compared with the chosen one.
	// The new certificate authority records it for CheckRejoin.
	Compared uint64
}

// Combine chooses the newest map, and an epoch and a session ID beyond all that were in use.
func Combine(s Sources) (*Plan, error) {
	if err := s.checkStore(); err != nil {
		return nil, err
	}
	p := &Plan{Contents: &mon.Contents{}}
	cm, err := s.chooseMap(&p.Result)
	if err != nil {
		return nil, err
	}
	doubt := s.checkCoverage(cm, &p.Result)
	if doubt != nil && !s.Force {
		return nil, doubt
	}
	if err := s.skipIDs(cm, &p.Result); err != nil {
		return nil, err
	}
	p.Lost = []Item{Certificates, Tokens}
	if s.Backup != nil {
		p.Contents.BackedUp, p.Contents.Access = s.Backup.BackedUp, s.Backup.Access
	}
	switch {
	case s.Monitor != nil:
		*p.Contents = *s.Monitor
	case s.Backup != nil && s.Backup.Policy.MaxAgeSeconds > 0:
		p.Contents.Backups, p.Lost = &s.Backup.Policy, append(p.Lost, AuditLog, ClientList, BackupTimes)
	default:
		p.Lost = append(p.Lost, AuditLog, ClientList, BackupMaxAge, BackupTimes)
	}
	switch {
	case s.Backup != nil:
		p.Contents.S3 = s.Backup.S3
	case s.Monitor == nil:
		p.Lost = append(p.Lost, S3Users)
	}
	if p.SeenEpoch > cm.Epoch || doubt != nil {
		p.Lost = append(p.Lost, MapChanges)
	}
	p.FSID, p.MapEpoch, p.Compared, p.S3Users = cm.FSID, cm.Epoch, cm.Epoch, len(p.Contents.S3)
	for _, r := range s.Reports {
		p.Compared = max(p.Compared, r.Map.Epoch)
	}
	p.Revoked = append([]string{}, slices.Sorted(maps.Keys(cm.Revoked))...)
	p.Contents.Map, p.Contents.Session = s.nextMap(cm, p.Epoch), p.Session
	return p, nil
}

// checkStore refuses sources that belong to different stores.
func (s Sources) checkStore() error {
	if len(s.Reports) == 0 {
		return fault.Usage.Errorf("no OSD reports; create them with 'pillarbox osd export'")
	}
	first := s.Reports[0]
	foreign := func(source, fsid string) error {
		return fault.Foreign.Errorf("%s belongs to store %q, but osd.%d belongs to store %q", source, fsid, first.OSD, first.Map.FSID)
	}
	for _, r := range s.Reports {
		if r.Map.FSID != first.Map.FSID {
			return foreign(fmt.Sprint("the report of osd.", r.OSD), r.Map.FSID)
		}
	}
	if s.Monitor != nil && s.Monitor.Map.FSID != first.Map.FSID {
		return foreign("the old monitor", s.Monitor.Map.FSID)
	}
	if s.Backup != nil && s.Backup.FSID != first.Map.FSID {
		return foreign("the backup", s.Backup.FSID)
	}
	return nil
}

func (s Sources) chooseMap(res *Result) (cm *objstore.Map, _ error) {
	for _, r := range s.Reports {
		if (s.MapFrom == nil || *s.MapFrom == r.OSD) && (cm == nil || r.Map.Epoch > cm.Epoch) {
			cm, res.MapFrom = r.Map, fmt.Sprint("osd.", r.OSD)
		}
	}
	if cm == nil {
		return nil, fault.Usage.Errorf("--map-from %d: there is no report of that OSD", *s.MapFrom)
	}
	if s.MapFrom == nil && s.Monitor != nil && s.Monitor.Map.Epoch > cm.Epoch {
		cm, res.MapFrom = s.Monitor.Map, "monitor"
	}
	for _, r := range s.Reports {
		if why := lacks(cm, r.Map); why != "" && r.Map.Epoch > cm.Epoch {
			return nil, fault.Usage.Errorf("the map of %s lacks %s, which osd.%d knows; choose another with --map-from", res.MapFrom, why, r.OSD)
		}
	}
	return cm, nil
}

// checkCoverage requires reports from most OSDs, and from all that cm shows as up:
// those are the ones that would have received a later map.
func (s Sources) checkCoverage(cm *objstore.Map, res *Result) error {
	res.OSDs, res.Missing = []int{}, []int{}
	var names []string
	anyUp := false
	for _, o := range cm.OSDs {
		res.OSDs = append(res.OSDs, o.ID)
		// An OSD that is killed while it boots has not counted that start.
		current := func(r *Report) bool { return r.OSD == o.ID && r.UUID == o.UUID && r.Starts+1 >= o.Starts }
		if !slices.ContainsFunc(s.Reports, current) {
			res.Missing, names, anyUp = append(res.Missing, o.ID), append(names, fmt.Sprint("osd.", o.ID)), anyUp || o.Up
		}
	}
	if !anyUp && 2*len(names) < len(cm.OSDs) {
		return nil
	}
	return fault.Usage.Errorf("there is no current report of %s, which may have a newer cluster map than epoch %d; export these OSDs too, or use --force if their disks cannot be read",
		strings.Join(names, ", "), cm.Epoch)
}

func (s Sources) skipIDs(cm *objstore.Map, res *Result) error {
	epoch, session := cm.Epoch, uint64(0)
	for _, r := range s.Reports {
		epoch, session = max(epoch, r.Epoch, r.Map.Epoch), max(session, r.Session)
	}
	if m := s.Monitor; m != nil {
		epoch, session = max(epoch, m.Map.Epoch), max(session, m.Session)
	}
	if b := s.Backup; b != nil {
		epoch, session = max(epoch, b.Map.Epoch), max(session, b.Session)
	}
	// Sessions may leave no trace. Their IDs follow the clock, plus the gaps of earlier rebuilds.
	session = max(session, mon.SessionFloor(s.Now)+epoch/epochGap*sessionGap)
	if epoch > math.MaxInt64 || session >= objstore.MaxSession-2*sessionGap {
		return fmt.Errorf("too few IDs are left after session %d and epoch %d; restore a backup into a new store: %w", session, epoch, objstore.NoSpace)
	}
	res.SeenEpoch, res.Epoch, res.Session = epoch, epoch+epochGap, session+sessionGap
	return nil
}

// nextMap returns cm without monitors, and with the OSDs of a cluster down.
func (s Sources) nextMap(cm *objstore.Map, epoch uint64) *objstore.Map {
	next := cm.Clone()
	next.Epoch, next.Mons = epoch, nil
	for i := range next.OSDs {
		o := &next.OSDs[i]
		if o.Up && o.Addr != "" {
			o.Up, o.DownAt = false, s.Now.Unix()
		}
		for _, r := range s.Reports {
			if r.UUID == o.UUID { // so that older copies of the directory stay refused
				o.Starts = max(o.Starts, r.Starts)
			}
		}
	}
	return next
}

// lacks names something in other that cm needs to reach all mail, or returns "".
func lacks(cm, other *objstore.Map) string {
	for _, want := range other.Pools {
		switch p := cm.Pool(want.ID); {
		case p == nil || p.Name != want.Name || *cmp.Or(p.Coding, &objstore.Coding{}) != *cmp.Or(want.Coding, &objstore.Coding{}):
			return fmt.Sprintf("pool %q", want.Name)
		case p.PGs < want.PGs:
			return fmt.Sprintf("%s of pool %q", plural.Count(want.PGs-p.PGs, "placement group", "placement groups"), want.Name)
		}
	}
	if cm.Format < other.Format {
		return fmt.Sprint("format ", other.Format)
	}
	if other.HashedHomes && !cm.HashedHomes {
		return "hashed homes"
	}
	return ""
}

// CheckRejoin refuses to move an OSD that last saved the map own to monitors with the
// map cm, if they know less than the OSD. compared is Plan.Compared of their rebuild.
func CheckRejoin(own, cm *objstore.Map, compared uint64) error {
	const again = "stop all OSDs, export them again and repeat 'pillarbox mon rebuild'"
	switch why := lacks(cm, own); {
	case own.Epoch <= compared:
		return nil
	case own.Epoch >= min(cm.Epoch, compared+epochGap) || compared == 0:
		return fault.Foreign.Errorf("it has cluster map %d from monitors that the token's monitors do not replace; use a token from the newest monitors, or %s", own.Epoch, again)
	case why != "":
		return fault.Foreign.Errorf("it has cluster map %d, and the monitors were rebuilt from an older one that lacks %s; %s with --map-from for this OSD", own.Epoch, why, again)
	}
	return nil
}

// Backup is the monitors' state as a backup or shipped data recorded it.
type Backup struct {
	FSID    string
	Session uint64
	Map     *objstore.Map
	S3      []monapi.S3User
	Policy  monapi.BackupPolicy
	Access  monapi.AccessTokens

	BackedUp bool // false for shipped data of a store without backups
}
