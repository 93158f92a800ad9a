package sim

import (
	"fmt"
	"time"

	"pillarbox/internal/core/simhook"
	"pillarbox/objstore"
)

// config is the part of a schedule that is fixed before the cluster starts.
type config struct {
	OSDs, Hosts, Workers, Accounts int // Workers per host
	MetaPGs, DataPGs, ChunkSize    int
	StandbyOSDs                    int // 0 without a second site

	Encrypt, Compress, Quota, DirSync, DiskCache, TwoServers, SharedCache, Shipped bool

	Coding         objstore.Coding // zero for replication
	Trash, TierAge time.Duration   // zero for off

	EncryptAfter time.Duration // when encryption is turned on during the faults; zero for never

	Latency, Timeout, Idle, OutAfter, SyncDelay time.Duration

	Limits simhook.Limits

	Affinity float64 // the probability that a worker uses its host's own account
	Rewrites float64 // the probability that Dovecot replaces the UID list instead of appending

	StallsOnly bool // see injectStalls
	UIDList    bool // see runUIDList
	Bucket     bool // see bucketAdmin
	Polling    bool // see polling.go

	Clone clonePlan
	Admin adminPlan // zero in a run whose faults all heal
}

func drawConfig(seed uint64) config {
	r := stream(seed, "config")
	c := config{
		OSDs: pick(r, 3, 3, 4, 4, 5), Hosts: pick(r, 2, 3), Workers: pick(r, 1, 2, 3), Accounts: pick(r, 1, 2, 3, 3, 4, 4),
		MetaPGs: pick(r, 1, 2, 3, 4), DataPGs: pick(r, 1, 4, 8), ChunkSize: pick(r, objstore.MinChunkSize, objstore.ChunkSize),
		Encrypt: chance(r, 0.5), Compress: chance(r, 0.5), Quota: chance(r, 0.25), DirSync: chance(r, 0.1), DiskCache: chance(r, 0.25),
		Trash: pick[time.Duration](r, 0, 0, 2, 15) * time.Second, TierAge: pick[time.Duration](r, 0, 0, 2, 10) * time.Second,
		Latency: pick[time.Duration](r, 100, 500, 3000) * time.Microsecond, Timeout: pick[time.Duration](r, 5, 30, 30) * time.Second,
		Idle: pick[time.Duration](r, 10, 60, 600) * time.Second, OutAfter: pick[time.Duration](r, 5, 600) * time.Second,
		SyncDelay: pick[time.Duration](r, 0, 1, 10) * time.Millisecond,
		Affinity:  pick(r, 0.3, 0.9, 1),
		Limits: simhook.Limits{ // zero keeps the production value
			FlushEvery: pick[time.Duration](r, 0, 300, 1000) * time.Millisecond, LayerKeys: pick(r, 0, 40),
			KeepEntries: pick[uint64](r, 0, 4, 32), WALSegment: pick[int64](r, 0, 256<<10), ChunkSegment: pick[int64](r, 0, 512<<10),
			MemTable: 1 << 20, TransferBytes: pick(r, 0, 4<<10), BatchItems: pick[int64](r, 0, 16),
		},
	}
	if chance(r, 0.4) {
		c.Coding = objstore.Coding{K: 2, M: min(2, c.OSDs-2)}
	}
	if c.TwoServers = chance(r, 0.3); c.TwoServers {
		c.Coding = objstore.Coding{}
	}
	if chance(r, 0.25) {
		c.StandbyOSDs, c.Limits.Linger = pick(r, 1, 3), pick(r, 0, time.Millisecond, time.Millisecond)
	}
	c.Limits.EraseEvery = pick[time.Duration](r, 0, 0, 0, 15) * time.Second
	c.SharedCache = chance(r, 0.8)
	c.Shipped = c.StandbyOSDs == 0 && chance(r, 0.3)
	switch {
	case seed%bucketEvery == 0:
		c.planBucket(stream(seed, "plan"))
	case seed%adminEvery == 0:
		c.planAdmin(stream(seed, "plan"))
	case seed%cloneEvery == 0:
		c.planClones(stream(seed, "plan"), seed/cloneEvery)
	case seed%stallsEvery == 0:
		c.StallsOnly, c.Timeout, c.StandbyOSDs = true, 30*time.Second, 0
	case seed%uidListEvery == 0:
		c.planUIDList(stream(seed, "plan"))
	case !c.Encrypt:
		c.EncryptAfter = pick[time.Duration](stream(seed, "conversion"), 0, 0, 2, 10, 30) * time.Second
	}
	hasPlan := seed%bucketEvery == 0 || seed%adminEvery == 0 || seed%cloneEvery == 0
	c.Polling = !hasPlan && seed%2 == 1
	return c
}

// Pool IDs.
const (
	metaPool = iota
	dataPool
	coldPool
)

// clusterMap returns the first map. With tiering, the erasure code applies to the cold pool.
func (c config) clusterMap() *objstore.Map {
	root := objstore.VolumeRoot(objstore.RootVolume)
	data := objstore.Pool{ID: dataPool, Name: "data", Kind: objstore.DataPool, Size: 3, MinSize: 2, PGs: c.DataPGs, ChunkSize: c.ChunkSize}
	m := &objstore.Map{
		FSID: uuid(0), Epoch: 1, VolumeDepth: 2, Mons: []objstore.MonInfo{{Name: monitorName, Addr: address(monitorName)}},
		Pools: []objstore.Pool{{ID: metaPool, Name: "meta", Kind: objstore.MetaPool, Size: 3, MinSize: 2, PGs: c.MetaPGs}, data},
	}
	for id := range c.OSDs {
		m.OSDs = append(m.OSDs, objstore.OSDInfo{ID: id, UUID: uuid(id + 1), Host: fmt.Sprint("storage", id), Weight: 1, In: true})
	}
	for id, server := range c.Admin.Servers {
		m.OSDs[id].Host = fmt.Sprint("storage", server)
	}
	if c.Bucket {
		for i := range m.Pools {
			m.Pools[i].Size, m.Pools[i].MinSize = 1, 1
		}
	}
	if c.TwoServers {
		placeOnTwoServers(m)
	}
	if c.TierAge > 0 {
		data.ID, data.Name = coldPool, "cold"
		m.Pools = append(m.Pools, data)
		m.Tier.Set(objstore.TierRule{Dir: root, Path: "/", Pool: coldPool, Seconds: int64(c.TierAge.Seconds())})
	}
	if code := c.Coding; code.K > 0 {
		p := &m.Pools[len(m.Pools)-1]
		p.Coding, p.Size, p.MinSize = &code, code.K+code.M, code.K+1
	}
	if c.Trash > 0 {
		m.Trash.Set(objstore.TrashRule{Dir: root, Path: "/", Seconds: int64(c.Trash.Seconds())})
	}
	if c.Compress {
		m.Compression.Mode = objstore.CompressionOn
	}
	m.Format, m.DaemonFormat = objstore.MigratedFormat, objstore.MigratedFormat
	return m
}

func uuid(n int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", n) }
