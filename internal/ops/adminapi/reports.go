package adminapi

import (
	"fmt"
	"os"
	"strings"
	"time"

	"pillarbox/cachefs"
	"pillarbox/cachefs/diskcache"
	"pillarbox/fusefs"
	"pillarbox/internal/host/version"
	"pillarbox/internal/monitoring/health"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/pack"
	"pillarbox/objstore/pool/layer"
)

// StatusReport is the state of a running process and its store.
type StatusReport struct {
	FSID       string   `json:"fsid"`
	Version    string   `json:"version"`
	Pid        int      `json:"pid"`
	WorkerPid  int      `json:"worker_pid,omitempty"` // of a mount, whose Pid is the supervisor's
	Crashes    uint32   `json:"crashes,omitempty"`    // of its workers, since it was mounted
	Uptime     float64  `json:"uptime_seconds"`
	Health     string   `json:"health"`             // "ok" or "error"
	Severity   string   `json:"severity,omitempty"` // as in monapi.Status.Health
	Problems   []string `json:"problems"`
	Mountpoint string   `json:"mountpoint"`
	Data       string   `json:"data,omitempty"`
	Conf       string   `json:"conf,omitempty"` // in a cluster
	Epoch      uint64   `json:"map_epoch"`
	Depth      int      `json:"volume_depth"`

	HashedHomes bool `json:"hashed_homes,omitempty"` // see objstore.Map

	OSDs    OSDCounts       `json:"osds"`
	PGs     int             `json:"pgs"`
	Pools   []objstore.Pool `json:"pools"`
	Bytes   ByteCounts      `json:"bytes"`
	Files   *uint64         `json:"files,omitempty"`         // nil if not counted yet
	Outside []layer.Stats   `json:"outside_pools,omitempty"` // since their first use
	Shipped *ShipReport     `json:"shipped,omitempty"`
	Packed  *pack.Stats     `json:"packed,omitempty"` // since the start

	Backup *monapi.BackupStatus `json:"backup,omitempty"` // nil for a cluster's mount

	Pending []objstore.Shortening `json:"pending_retentions,omitempty"`

	PoolUsage map[string]monapi.PoolUsage `json:"pool_usage,omitempty"` // of a single-node store, by pool name

	BackgroundRatio float64   `json:"background_ratio,omitempty"` // of a single-node store
	Database        *Database `json:"database,omitempty"`         // of a single-node store with a db-dir
}

// Database is an OSD's db-dir and the space of its device.
type Database struct {
	Dir   string `json:"dir"`
	Total uint64 `json:"total"`
	Free  uint64 `json:"free"`
}

// DatabaseOf returns nil unless an OSD has reported a db-dir.
func DatabaseOf(r *monapi.Report) *Database {
	if r == nil || r.DBDir == "" {
		return nil
	}
	return &Database{Dir: r.DBDir, Total: r.DBTotal, Free: r.DBFree}
}

// NewStatusReport fills in the fields that every process reports.
func NewStatusReport(m *objstore.Map, started time.Time, checks *monapi.Status) *StatusReport {
	st := &StatusReport{
		FSID: m.FSID, Version: version.String(), Pid: os.Getpid(), Uptime: time.Since(started).Seconds(),
		Health: "ok", Severity: checks.Health, Problems: health.Lines(checks), Backup: checks.Backup, Pending: checks.Pending,
		Epoch: m.Epoch, Depth: m.VolumeDepth, HashedHomes: m.HashedHomes, PGs: m.Meta().PGs, Pools: m.Pools, OSDs: OSDCounts{Total: len(m.OSDs)},
	}
	if checks.Health != monapi.HealthOK {
		st.Health = "error"
	}
	for _, o := range m.OSDs {
		if o.Up {
			st.OSDs.Up++
		}
		if o.In {
			st.OSDs.In++
		}
	}
	return st
}

// OSDCounts counts the OSDs in the map.
type OSDCounts struct {
	Total int `json:"total"`
	Up    int `json:"up"`
	In    int `json:"in"`
}

// ByteCounts is the space of a store.
type ByteCounts struct {
	Total uint64 `json:"total"`
	Used  uint64 `json:"used"`
	Avail uint64 `json:"avail"`

	Trash *uint64 `json:"trash,omitempty"` // part of Used; known only to a single-node store
}

// ShipReport describes log shipping since the start of the process.
type ShipReport struct {
	Pool        string `json:"pool"`
	Objects     int64  `json:"objects"`
	Bytes       int64  `json:"bytes"`
	Checkpoints int64  `json:"checkpoints"`
	Behind      uint64 `json:"behind_bytes"` // log and large bodies awaiting upload
	Bodies      int64  `json:"kept_bodies"`  // large bodies awaiting upload
	BodyBytes   int64  `json:"kept_bytes"`
	Inside      int64  `json:"inside_bodies"` // large bodies in local pools, which are never uploaded
	InsideBytes int64  `json:"inside_bytes"`
	Whole       bool   `json:"whole"` // a rebuild is possible

	Uncovered *int64 `json:"uncovered_files"` // that a rebuild cannot restore; nil while unknown

	Retention int64     `json:"retention_seconds,omitempty"`
	Oldest    time.Time `json:"oldest,omitzero"` // the earliest time that a rebuild can restore

	AsOf *time.Time `json:"as_of,omitempty"`       // everything committed by then is shipped
	Lag  *int64     `json:"lag_seconds,omitempty"` // the age of AsOf; both are nil if it is unknown
}

// MountStats are the counters of a mount.
type MountStats struct {
	Time time.Time `json:"time"`
	fusefs.Stats
	Files  cachefs.Stats    `json:"files"`
	Client *client.Stats    `json:"client,omitempty"` // in a cluster
	Cache  *diskcache.Stats `json:"disk_cache,omitempty"`
	Memory MemoryUse        `json:"memory"`
}

// MemoryUse is the size of a mount's caches and its limit.
type MemoryUse struct {
	Used int64 `json:"used_bytes"`
	Max  int64 `json:"max_bytes"`
}

// FileLocation says where a file is stored.
type FileLocation struct {
	Path    string           `json:"path"`
	Inode   objstore.Ino     `json:"inode"`
	Volume  uint32           `json:"volume"`
	Size    uint64           `json:"size"`
	Meta    Placement        `json:"meta"`
	Extents []ExtentLocation `json:"extents"`
}

// ExtentLocation says where a part of a file is stored.
type ExtentLocation struct {
	Off   uint64    `json:"off"`
	Len   uint32    `json:"len"`
	Kind  string    `json:"kind"` // hole, inline, resident or pooled
	Chunk string    `json:"chunk,omitempty"`
	Place Placement `json:"place"`
}

// Placement is a placement group with its OSDs.
type Placement struct {
	Pool string `json:"pool"`
	PG   uint32 `json:"pg"`
	// OSDs starts with the preferred one. In an erasure-coded pool it is in shard
	// order, with -1 for a shard without an OSD.
	OSDs   []int            `json:"osds"`
	Coding *objstore.Coding `json:"coding,omitempty"`
}

// PlacementOf computes the placement of a group.
func PlacementOf(m *objstore.Map, p *objstore.Pool, pg uint32) Placement {
	return Placement{p.Name, pg, m.Acting(p, pg), p.Coding}
}

func (p Placement) String() string {
	if len(p.OSDs) == 0 {
		return p.Pool + ", external"
	}
	on := "on"
	if p.Coding != nil {
		on = fmt.Sprintf("as %d+%d shards on", p.Coding.K, p.Coding.M)
	}
	names := make([]string, len(p.OSDs))
	for i, id := range p.OSDs {
		if names[i] = "none"; id >= 0 {
			names[i] = fmt.Sprint("osd.", id)
		}
	}
	return fmt.Sprintf("%s.%d %s %s", p.Pool, p.PG, on, strings.Join(names, ", "))
}
