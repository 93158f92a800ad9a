package objstore

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"pillarbox/objstore/crush"
)

// MapFormat is the newest format of the cluster map, and so of the store, that
// this code reads. The monitors migrate a map of an earlier format to MigratedFormat.
const (
	FirstMapFormat = 1
	PoolsMapFormat = 2  // several data pools, and rules
	OutsideFormat  = 3  // data pools outside
	CodedFormat    = 4  // erasure-coded data pools, of which OSDs know what they hold
	RatiosFormat   = 5  // ratios of full disks
	BackfillFormat = 6  // a ratio of those too full for recovery
	GrowthFormat   = 7  // a pool has split its placement groups, or has a device class
	PolicyFormat   = 8  // volumes may hold trash or quotas
	DenseFormat    = 9  // OSDs store small bodies densely; there may be compression and tier rules
	WitnessFormat  = 10 // the two-server layout; base64 frames
	SiteFormat     = 11 // a standby, or a restore into a cluster
	HistoryFormat  = 12 // only for Map.DaemonFormat: salts, commit records and bookmarks
	LossesFormat   = 13 // as Map.DaemonFormat, lost groups and search indexes; as Map.Format, nested rules and hashed homes
	MixedFormat    = 14 // a volume with a key may have unencrypted extents
	MapFormat      = MixedFormat

	// MigratedFormat is the lowest format that this code writes. A store gets a later one when it needs it.
	MigratedFormat = LossesFormat
)

// PoolKind says what a pool holds.
type PoolKind string

// The kinds of pool.
const (
	MetaPool PoolKind = "meta" // replicas of volumes; always on OSDs
	DataPool PoolKind = "data" // chunks of file bodies
)

// MonInfo is what the map says of one monitor.
type MonInfo struct {
	Name string `json:"name"`
	Addr string `json:"addr,omitempty"` // host:port of its service; empty: in this process
}

// OSDInfo is what the map says of one OSD: where it stands, which makes up the
// CRUSH tree, and how it does.
type OSDInfo struct {
	ID       int      `json:"id"`
	UUID     string   `json:"uuid,omitempty"` // of its directory, so that an empty disk is not taken for the old one
	Addr     string   `json:"addr,omitempty"` // host:port; empty: in this process, called directly
	Host     string   `json:"host,omitempty"`
	Rack     string   `json:"rack,omitempty"`
	Weight   float64  `json:"weight"`             // its share of the data; by convention its size in TiB
	Reweight float64  `json:"reweight,omitempty"` // part of that share to use, above 0 to 1; 0 means 1
	Up       bool     `json:"up"`                 // it answers
	In       bool     `json:"in"`                 // data is placed on it
	Full     Fullness `json:"full,omitempty"`
	AutoOut  bool     `json:"auto_out,omitempty"` // it was taken out for being down long, and comes in again with its return
	DownAt   int64    `json:"down_at,omitempty"`  // since when it is down, in seconds since 1970
	// How often its directory was started, and a word that the last start chose: a copy of
	// the directory, or one from a backup, lacks what the OSD has acknowledged since.
	Starts uint64 `json:"starts,omitempty"`
	Run    string `json:"run,omitempty"`
	// Bookmark is only part of a start's announcement, and reveals a disk snapshot. 0 skips that check.
	Bookmark uint64 `json:"-"`
	// WentBack is also only announced. This start may lose acknowledged changes; see Map.WentBack.
	WentBack bool `json:"-"`

	Class DeviceClass `json:"class,omitempty"`
	UpAt  int64       `json:"up_at,omitempty"` // when it was last marked up, in seconds since 1970; 0: unknown

	// The monitors set these while the OSD is much slower than its peers. They need no map
	// format: AvoidLeading is set only while every running OSD understands it.
	Slow         bool `json:"slow,omitempty"`
	AvoidLeading bool `json:"avoid_leading,omitempty"` // it leads a group only if no other member can; see also Map.Bypassed

	// KeepTrash means that evicting all trash would not lower Full.
	KeepTrash bool `json:"keep_trash,omitempty"`

	// For the two-server layout; see twoservers.go.
	Witness  bool       `json:"witness,omitempty"` // it holds only metadata replicas, and has weight 0
	HeldDown HoldReason `json:"held_down,omitempty"`
}

// Coding says how a pool keeps its chunks safe.
type Coding struct {
	K int `json:"k"` // data shards
	M int `json:"m"` // coding shards; as many may be lost
}

// Upmap is an exception from CRUSH for one placement group, made by the
// monitors to even out what chance left uneven: each pair replaces an OSD by another.
type Upmap struct {
	PG    uint32   `json:"pg"`
	Pairs [][2]int `json:"pairs"`
}

// Pool is a set of placement rules.
type Pool struct {
	ID            int      `json:"id"`
	Name          string   `json:"name"`
	Kind          PoolKind `json:"kind"`
	Size          int      `json:"size"`                     // replicas wanted, or shards
	MinSize       int      `json:"min_size"`                 // replicas a write must reach
	PGs           int      `json:"pgs"`                      // placement groups
	ChunkSize     int      `json:"chunk_size,omitempty"`     // file bytes that a new chunk covers at most; of a data pool
	FailureDomain string   `json:"failure_domain,omitempty"` // osd, host or rack: no two replicas share one; empty: host
	Coding        *Coding  `json:"coding,omitempty"`         // nil: replicated
	Upmaps        []Upmap  `json:"upmaps,omitempty"`
	Outside       *Outside `json:"outside,omitempty"` // of a data pool: where else than on OSDs its chunks lie

	Class DeviceClass `json:"class,omitempty"` // only OSDs of this class hold the pool

	Autoscale AutoscaleMode `json:"pg_autoscale_mode,omitempty"` // empty: the default; see Map.AutoscaleMode

	// These are zero until the pool gains placement groups; see pgs.go.
	FirstPGs  int `json:"first_pgs,omitempty"`  // PGs when the pool was created
	TargetPGs int `json:"target_pgs,omitempty"` // the monitors raise PGs to this; 0: no split is pending
	PlacedPGs int `json:"placed_pgs,omitempty"` // groups from this number on are placed as their ancestors; 0: none is

	// Leaders names the preferred leader of some metadata groups. It needs no map format:
	// a client that ignores it is redirected, and the monitors set it only while every
	// daemon understands it.
	Leaders map[uint32]int `json:"leaders,omitempty"`
}

// Outside is a store of others that a data pool lies in: clients, who have the
// credentials, talk to it, and OSDs do not.
type Outside struct {
	Type     string            `json:"type"`     // see package pool
	Settings map[string]string `json:"settings"` // where it is; no secrets
}

// PoolRule chooses the data pool for what is written from now on below a
// directory of the root volume, or in an account by its top directory. The
// nearest rule above a file counts.
type PoolRule struct {
	Dir  Ino    `json:"dir"`
	Pool int    `json:"pool"`
	Path string `json:"path"` // of the directory when the rule was made; for people
}

// Flags of the whole cluster, as admins know them.
const (
	FlagNoOut       = "noout"   // down OSDs stay in
	FlagNoDown      = "nodown"  // reports of failures are not believed
	FlagNoScrub     = "noscrub" // no scheduled scrub
	FlagNoRecover   = "norecover"
	FlagNoRebalance = "norebalance"
	FlagShipped     = "shipped" // to an outside pool: who ships removes bodies from such pools, nobody else
)

// Map is the cluster map: what everybody must agree on to find anything. The
// monitors keep it; all others read it and treat it as immutable.
type Map struct {
	FSID        string     `json:"fsid"`              // the store's identity, for life
	Epoch       uint64     `json:"epoch"`             // grows with every change of the map
	Format      int        `json:"format"`            // see MapFormat
	VolumeDepth int        `json:"volume_depth"`      // directories at this depth are volumes; for life
	Founder     string     `json:"founder,omitempty"` // the directory (OSDInfo.UUID) that the placement groups were made in
	Mons        []MonInfo  `json:"mons,omitempty"`
	OSDs        []OSDInfo  `json:"osds"`
	Pools       []Pool     `json:"pools"`
	Rules       []PoolRule `json:"rules,omitempty"`
	Flags       []string   `json:"flags,omitempty"`
	Ratios      Ratios     `json:"ratios,omitzero"`
	Balancer    Balancer   `json:"balancer,omitzero"`
	Trash       TrashRules `json:"trash,omitempty"`
	Holds       Holds      `json:"holds,omitempty"`
	Tier        TierRules  `json:"tier,omitempty"`

	Compression Compression `json:"compression,omitzero"`
	Revoked     Revocations `json:"revoked,omitempty"`
	Site        Site        `json:"site,omitzero"`

	// Shortenings are the pending changes of Trash and Holds.
	Shortenings []Shortening `json:"shortenings,omitempty"`
	// TrashHistory needs no format. Older monitors drop it, and the store then vouches for no earlier time.
	TrashHistory TrashHistory `json:"trash_history,omitzero"`
	// LostFiles have lost their data, and the admin has released them from Holds.
	LostFiles []Ino `json:"lost_files,omitempty"`
	// LostGroups lists the metadata groups that were given up, oldest first.
	LostGroups []LostGroup `json:"lost_groups,omitempty"`
	// DaemonFormat is the format that monitors and OSDs must support. Clients need only Format.
	DaemonFormat int `json:"daemon_format,omitempty"`
	// BackgroundRatio is 0 for the default; see BackgroundShare.
	BackgroundRatio float64 `json:"background_ratio,omitempty"`
	// Autoscale makes AutoscaleOn the default of all pools. It is set when a cluster is created.
	Autoscale bool `json:"pg_autoscale,omitempty"`
	// HashedHomes exempts the names of IsHashName from VolumeDepth. It is never turned off.
	HashedHomes bool `json:"hashed_homes,omitempty"`
	// WentBack is when a restore, an unplanned promotion or a forced start last may have lost mail, in seconds since 1970.
	// All mail that the store has kept is older. Mounts then skip the UIDs of the lost mail.
	WentBack int64 `json:"went_back,omitempty"`

	placed atomic.Pointer[placement]
}

// Clone is a copy that may be changed.
func (m *Map) Clone() *Map {
	c := &Map{FSID: m.FSID, Epoch: m.Epoch, Format: m.Format, VolumeDepth: m.VolumeDepth, Founder: m.Founder, Site: m.Site}
	c.Mons, c.OSDs, c.Pools, c.Flags = slices.Clone(m.Mons), slices.Clone(m.OSDs), slices.Clone(m.Pools), slices.Clone(m.Flags)
	c.Rules, c.Ratios, c.Balancer = slices.Clone(m.Rules), m.Ratios, m.Balancer
	c.Holds, c.DaemonFormat, c.Autoscale = slices.Clone(m.Holds), m.DaemonFormat, m.Autoscale
	c.Trash, c.Compression, c.BackgroundRatio = slices.Clone(m.Trash), m.Compression, m.BackgroundRatio
	c.Shortenings, c.LostFiles = slices.Clone(m.Shortenings), slices.Clone(m.LostFiles)
	c.LostGroups, c.HashedHomes, c.WentBack = slices.Clone(m.LostGroups), m.HashedHomes, m.WentBack
	c.TrashHistory = m.TrashHistory
	c.Tier, c.Revoked = slices.Clone(m.Tier), maps.Clone(m.Revoked)
	for i := range c.Pools {
		p := &c.Pools[i]
		p.Upmaps, p.Leaders = slices.Clone(p.Upmaps), maps.Clone(p.Leaders)
		if p.Coding != nil {
			coding := *p.Coding
			p.Coding = &coding
		}
	}
	return c
}

// NoteLoss sets WentBack. It rounds up, because the name of a message has its time in whole seconds.
func (m *Map) NoteLoss(now time.Time) { m.WentBack = max(m.WentBack, now.Unix()) + 1 }

// MaxVolumeDepth bounds how deep below the mount point the volumes can lie.
const MaxVolumeDepth = 8

// maxSize bounds the replicas or shards of a pool.
const maxSize = 16

// maxPGs is how many placement groups a pool can have: a group's number has 16
// bits in the OSDs' logs.
const maxPGs = 1<<16 - 1

// ParseMap decodes a map and validates it.
func ParseMap(b []byte) (*Map, error) {
	m := &Map{}
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("decode cluster map: %w: %w", err, Corrupt)
	}
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m, nil
}

// Validate says what is wrong with the map. Unsupported: a newer format.
// Invalid: everything else.
func (m *Map) Validate() error {
	if m.Format > MapFormat {
		return fmt.Errorf("cluster map has format %d, this program reads up to %d: %w", m.Format, MapFormat, Unsupported)
	}
	if why := m.fault(); why != "" {
		return fmt.Errorf("cluster map: %s: %w", why, Invalid)
	}
	return nil
}

func (m *Map) fault() string {
	switch {
	case m.Format < m.NeededFormat():
		return fmt.Sprintf("format %d of what needs format %d", m.Format, m.NeededFormat())
	case m.FSID == "":
		return "no fsid"
	case m.Epoch == 0:
		return "no epoch"
	case m.VolumeDepth < 1 || m.VolumeDepth > MaxVolumeDepth:
		return fmt.Sprintf("volume depth %d: must be 1 to %d", m.VolumeDepth, MaxVolumeDepth)
	}
	if why := m.Ratios.fault(); why != "" {
		return why
	}
	osds := make(map[int]bool, len(m.OSDs))
	for _, o := range m.OSDs {
		if o.ID < 0 || osds[o.ID] {
			return fmt.Sprintf("OSD id %d is negative or used twice", o.ID)
		}
		if !(o.Weight >= 0) {
			return fmt.Sprintf("osd.%d has weight %v", o.ID, o.Weight)
		}
		osds[o.ID] = true
	}
	if why := m.poolFault(); why != "" {
		return why
	}
	if why := m.classFault(); why != "" {
		return why
	}
	if why := m.witnessFault(); why != "" {
		return why
	}
	if why := m.Holds.fault(); why != "" {
		return why
	}
	if why := m.Trash.fault(); why != "" {
		return why
	}
	if why := m.Compression.fault(); why != "" {
		return why
	}
	if why := m.tierFault(); why != "" {
		return why
	}
	if why := m.Site.fault(); why != "" {
		return why
	}
	return m.ruleFault()
}

func (m *Map) ruleFault() string {
	dirs := map[Ino]bool{}
	for _, r := range m.Rules {
		if p := m.Pool(r.Pool); p == nil || p.Kind != DataPool {
			return fmt.Sprintf("a rule for %q names pool %d, which is no data pool", r.Path, r.Pool)
		}
		if dirs[r.Dir] || r.Dir.Volume() != RootVolume && !r.Dir.IsVolumeRoot() {
			return fmt.Sprintf("a rule for inode %v, %q: it has another one, or is below an account", r.Dir, r.Path)
		}
		dirs[r.Dir] = true
	}
	return ""
}

func (m *Map) poolFault() string {
	ids, names, metas := map[int]bool{}, map[string]bool{}, 0
	for _, p := range m.Pools {
		if p.Name == "" || names[p.Name] || ids[p.ID] {
			return fmt.Sprintf("pool %d %q has no name, or its name or id is used twice", p.ID, p.Name)
		}
		ids[p.ID], names[p.Name] = true, true
		if p.FailureDomain != "" && !crush.Domain(p.FailureDomain).Valid() {
			return fmt.Sprintf("pool %q has failure domain %q: must be osd, host or rack", p.Name, p.FailureDomain)
		}
		if c := p.Coding; c != nil && (p.Kind != DataPool || c.K < 2 || c.M < 1 || c.K+c.M != p.Size || p.MinSize < c.K) {
			return fmt.Sprintf("pool %q is coded as %d+%d, with size %d and min_size %d", p.Name, c.K, c.M, p.Size, p.MinSize)
		}
		if p.Size < 1 || p.Size > maxSize || p.MinSize < 1 || p.MinSize > p.Size {
			return fmt.Sprintf("pool %q has size %d and min_size %d", p.Name, p.Size, p.MinSize)
		}
		if why := p.growthFault(); why != "" {
			return why
		}
		switch p.Kind {
		case MetaPool:
			metas++
			if p.PGs < 1 || p.PGs > maxPGs {
				return fmt.Sprintf("pool %q has %d placement groups: must be 1 to %d", p.Name, p.PGs, maxPGs)
			}
		case DataPool:
			if p.Outside != nil && (p.Outside.Type == "" || p.Coding != nil) {
				return fmt.Sprintf("pool %q is external, of type %q", p.Name, p.Outside.Type)
			}
			if p.PGs < 1 || p.PGs > maxPGs {
				return fmt.Sprintf("pool %q has %d placement groups: must be 1 to %d", p.Name, p.PGs, maxPGs)
			}
			if p.ID < 1 || p.ID > MaxDataPool {
				return fmt.Sprintf("data pool %q has id %d: must be 1 to %d", p.Name, p.ID, MaxDataPool)
			}
			if n := p.ChunkSize; n < MinChunkSize || n > ChunkSize || n&(n-1) != 0 {
				return fmt.Sprintf("pool %q has chunks of %d bytes: must be a power of two from %d to %d", p.Name, n, MinChunkSize, ChunkSize)
			}
		default:
			return fmt.Sprintf("pool %q is of unknown kind %q", p.Name, p.Kind)
		}
	}
	if metas != 1 {
		return fmt.Sprintf("%d meta pools: must be one", metas)
	}
	if m.Data() == nil {
		return "no data pool"
	}
	return ""
}

// Meta is the pool of the volumes. The map must be valid.
func (m *Map) Meta() *Pool {
	for i := range m.Pools {
		if m.Pools[i].Kind == MetaPool {
			return &m.Pools[i]
		}
	}
	return nil
}

// OSD is what the map says of an OSD, nil if it does not know it.
func (m *Map) OSD(id int) *OSDInfo {
	if id >= 0 && id < len(m.OSDs) && m.OSDs[id].ID == id { // true until an OSD is removed
		return &m.OSDs[id]
	}
	for i := range m.OSDs {
		if m.OSDs[i].ID == id {
			return &m.OSDs[i]
		}
	}
	return nil
}

// Pool is the one with this id, nil if the map has none.
func (m *Map) Pool(id int) *Pool {
	for i := range m.Pools {
		if m.Pools[i].ID == id {
			return &m.Pools[i]
		}
	}
	return nil
}

// PoolOf is the data pool that a chunk lies in, nil if the map does not have it:
// the pool is newer than the map, or was removed.
func (m *Map) PoolOf(id ChunkID) *Pool {
	if p := m.Pool(id.Pool()); p != nil && p.Kind == DataPool {
		return p
	}
	return nil
}

// PoolNamed is the one with this name, nil if the map has none.
func (m *Map) PoolNamed(name string) *Pool {
	for i := range m.Pools {
		if m.Pools[i].Name == name {
			return &m.Pools[i]
		}
	}
	return nil
}

// OutsideOf is the outside pool that a chunk lies in, nil if it is in none.
func (m *Map) OutsideOf(id ChunkID) *Pool {
	if id.Resident() {
		return nil
	}
	if p := m.PoolOf(id); p != nil && p.Outside != nil {
		return p
	}
	return nil
}

// HasOutside says whether any pool is outside.
func (m *Map) HasOutside() bool {
	return slices.ContainsFunc(m.Pools, func(p Pool) bool { return p.Outside != nil })
}

// Rule is the rule of a directory itself, nil if it has none.
func (m *Map) Rule(dir Ino) *PoolRule {
	for i := range m.Rules {
		if m.Rules[i].Dir == dir {
			return &m.Rules[i]
		}
	}
	return nil
}

// Data is the data pool for what no rule chooses one for: that of the root
// directory's rule, else the first. The map must be valid.
func (m *Map) Data() *Pool {
	if r := m.Rule(VolumeRoot(RootVolume)); r != nil {
		return m.Pool(r.Pool)
	}
	for i := range m.Pools {
		if m.Pools[i].Kind == DataPool {
			return &m.Pools[i]
		}
	}
	return nil
}

// HasFlag says whether a flag of the whole cluster is set.
func (m *Map) HasFlag(flag string) bool { return slices.Contains(m.Flags, flag) }

// ChunkPG is the placement group of a data pool that a chunk lies in.
func (p *Pool) ChunkPG(id ChunkID) uint32 {
	h := mix64(uint64(id.Ino) ^ mix64(uint64(id.Index)<<1|1) ^ mix64(id.Version))
	return p.fold(h, p.PGs)
}

// Group is the placement group of the meta pool that a volume lives in, by
// arithmetic alone. It changes only when that group splits. The root volume's
// is 0. The map must be valid.
func (m *Map) Group(v VolumeID) uint32 {
	meta := m.Meta()
	return meta.fold(v.Hash(), meta.PGs)
}

// mix64 is the finalizer of splitmix64: every bit of x reaches every bit of the
// result. Placement rests on it, so it never changes.
func mix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
