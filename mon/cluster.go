package mon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/internal/moncmd"
	"pillarbox/internal/plural"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Report is what an OSD tells with its signs of life.
type Report struct {
	Epoch     uint64 `json:"epoch"` // of the map it goes by
	Total     uint64 `json:"total"` // bytes of its disk
	Free      uint64 `json:"free"`  // bytes the store may still use of it
	Groups    int    `json:"groups"`
	Leads     int    `json:"leads"`
	Degraded  int    `json:"degraded"`            // groups it leads that lack members
	Missing   uint64 `json:"missing"`             // chunks it still has to bring to where they belong
	Lost      uint64 `json:"lost,omitempty"`      // of these, shards that nobody holds, made again from others
	Bad       int    `json:"bad,omitempty"`       // chunks that scrub could not heal
	Unchecked bool   `json:"unchecked,omitempty"` // it has yet to see which these are
	Seen      uint64 `json:"seen,omitempty"`      // while unchecked: chunks that it has been through
	Moved     uint64 `json:"moved,omitempty"`     // bytes of chunks that it has given to others since it started

	Unasked  int      `json:"unasked,omitempty"`  // placement groups that 'pillarbox ship' has not asked for changes for half a minute
	Differ   []string `json:"differ,omitempty"`   // placement groups that scrub found different replicas of, and what differs
	Replaced []string `json:"replaced,omitempty"` // those whose wrong replicas it had replaced

	Receiving int            `json:"receiving,omitempty"` // replicas that wait for a snapshot
	Damaged   []objstore.Ino `json:"damaged,omitempty"`   // files with Bad chunks; at most MaxDamaged
	Failure   string         `json:"failure,omitempty"`   // why it refuses requests

	Quorums []objstore.Quorum `json:"quorums,omitempty"` // of the groups that it leads

	MapFormat int    `json:"map_format,omitempty"` // the newest that it reads; 0 from the first release
	Run       string `json:"run,omitempty"`        // OSDInfo.Run of the process that reports

	Revocation bool `json:"revocation,omitempty"` // it enforces Map.Revoked

	Scrub          *ScrubReport `json:"scrub,omitempty"`           // nil from OSDs of earlier releases
	ReceivingBytes uint64       `json:"receiving_bytes,omitempty"` // of small bodies that the Receiving replicas are known to lack
	MissingBytes   uint64       `json:"missing_bytes,omitempty"`   // of the Missing chunks

	Trash TrashReport `json:"trash,omitzero"`

	Latency *LatencyReport `json:"latency,omitempty"` // nil from OSDs of earlier releases

	Unreachable []int `json:"unreachable,omitempty"` // on two servers: OSDs of other hosts that do not respond

	Unrenewed string `json:"unrenewed,omitempty"` // why its certificate cannot be renewed

	Quarantined []string `json:"quarantined,omitempty"` // directories with damaged databases that it has replaced

	Map *objstore.Map `json:"map,omitempty"` // that it goes by, if the monitors have told it an older one since

	Dropped map[string]uint64 `json:"dropped,omitempty"` // what came to its port and was not for it, by reason (package guard)

	Pools map[int]PoolUse `json:"pools,omitempty"` // what it holds of each data pool
	Space *SpaceReport    `json:"space,omitempty"` // nil from OSDs of earlier releases

	Misplaced int               `json:"misplaced,omitempty"` // of Degraded, groups that are moving and have all replicas meanwhile
	Files     map[uint32]uint64 `json:"files,omitempty"`     // inodes in each group that it leads; nil until they are counted

	FilesChecked map[uint32]uint64  `json:"files_checked,omitempty"` // by group, the epoch at which the last scrub checked its files
	Inconsistent []string           `json:"inconsistent,omitempty"`  // volumes in which that scrub found errors
	Bookmark     uint64             `json:"bookmark,omitempty"`      // grows while the OSD writes
	LogEnds      map[uint32]uint64  `json:"log_ends,omitempty"`      // while a server is fenced; see osd.Stats
	BadChunks    []objstore.ChunkID `json:"bad_chunks,omitempty"`    // at most MaxDamaged of Bad
}

// MaxDamaged is the most files that a Report lists.
const MaxDamaged = 100

const (
	prefixBeat = "pillarbox/beat/"

	// beatTTL is how long an OSD may be silent, in seconds, before it is down.
	beatTTL = 3
	// judgeEvery is how often the leading monitor looks who is there.
	judgeEvery = 500 * time.Millisecond
	// settleTime is how long a monitor that has just begun to lead waits before it
	// judges: OSDs have to find their way to the monitors first.
	settleTime = 5 * time.Second
	// OutAfter is how long an OSD is down before its data are brought elsewhere.
	OutAfter = 10 * time.Minute
	// minIn is the part of the OSDs that stay in whatever happens.
	minIn = 0.5
)

// AllotOSD adds a new OSD to the map: in, but not up before it boots.
func (m *Monitor) allotOSD(ctx context.Context, o objstore.OSDInfo) (int, error) {
	id := -1
	_, err := m.Update(ctx, func(cm *objstore.Map) (err error) {
		for i := range cm.OSDs {
			if cm.OSDs[i].UUID == o.UUID { // joined before, and did not hear the answer
				id = cm.OSDs[i].ID
				return nil
			}
		}
		id, err = insertOSD(cm, o)
		return err
	})
	return id, err
}

// JoinRequest is what a daemon or client asks with a token.
type JoinRequest struct {
	TokenHash string
	Request   []byte // for a certificate; PEM
	OSD       objstore.OSDInfo
	PeerAddr  string // of a monitor
	MapFormat int    // the newest that the program reads; 0 from the first release
}

// Joined answers it.
type Joined struct {
	Identity pki.Identity
	OSD      int // of an OSD
	CA, Cert []byte
	Map      *objstore.Map
	Initial  string // of a monitor: for Peer.Initial
}

// Join trades a token for a certificate.
func (m *Monitor) Join(ctx context.Context, r JoinRequest) (*Joined, error) {
	t, err := m.lookToken(ctx, r.TokenHash)
	if err != nil {
		return nil, err
	}
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	if err := admit(cm, t.Role, r.MapFormat); err != nil {
		return nil, err
	}
	j := &Joined{Identity: pki.Identity{Role: t.Role, Name: t.Name}, OSD: -1}
	if t.Role == pki.OSD {
		if r.rejoins() {
			_, err = osdWithUUID(cm, r.OSD.UUID)
		} else {
			err = m.checkNewOSD(ctx, cm, r.OSD)
		}
		if err != nil {
			return nil, err
		}
	}
	if t.Role == pki.Mon { // which may fail for now, and is done once however often it is asked
		if j.Initial, err = m.addMember(ctx, j.Identity.Name, r.PeerAddr); err != nil {
			return nil, err
		}
	}
	if err := m.spendToken(ctx, r.TokenHash); err != nil {
		return nil, err
	}
	if t.Role == pki.OSD && !r.rejoins() {
		if _, err = m.allotOSD(ctx, r.OSD); err != nil {
			return nil, err
		}
	}
	if j.Map, err = m.Map(ctx); err != nil {
		return nil, err
	}
	if t.Role == pki.OSD {
		if j.OSD, err = osdWithUUID(j.Map, r.OSD.UUID); err != nil {
			return nil, err
		}
		j.Identity.Name = "osd." + strconv.Itoa(j.OSD)
	}
	if j.Cert, j.CA, err = m.sign(ctx, r.Request, j.Identity, j.Map.Epoch); err != nil {
		return nil, err
	}
	m.auditJoin(ctx, j.Identity, r.TokenHash)
	return j, nil
}

// checkOSD refuses what an OSD may not say of itself.
func checkOSD(o objstore.OSDInfo) error {
	if len(o.UUID) != 36 {
		return fmt.Errorf("OSD with uuid %q: %w", o.UUID, objstore.Invalid)
	}
	if o.Host == "" || !(o.Witness || o.Weight > 0 && o.Weight <= moncmd.MaxWeight) || len(o.Addr) > 255 {
		return fmt.Errorf("OSD with host %q and weight %v: %w", o.Host, o.Weight, objstore.Invalid)
	}
	if err := moncmd.CheckPlace(o.Host); err != nil {
		return err
	}
	return moncmd.CheckPlace(o.Rack)
}

// Boot marks an OSD up at an address. The first one ever becomes the founder,
// which makes the placement groups. A directory other than the one known is
// refused: an empty disk must not be taken for a full one. So is a copy of it, or one
// from a backup: it would vote on what it has forgotten that it acknowledged.
func (m *Monitor) Boot(ctx context.Context, b objstore.OSDInfo) (*objstore.Map, error) {
	return m.BootWithFormat(ctx, b, objstore.MapFormat)
}

// BootWithFormat is Boot for an OSD that reads maps up to the given format, which
// is 0 for the first release. Unsupported: the map is newer.
func (m *Monitor) BootWithFormat(ctx context.Context, b objstore.OSDInfo, format int) (*objstore.Map, error) {
	there, err := m.reports(ctx)
	if err != nil {
		return nil, err
	}
	return m.Update(ctx, func(cm *objstore.Map) error {
		if err := admit(cm, pki.OSD, format); err != nil {
			return err
		}
		o := cm.OSD(b.ID)
		switch {
		case o == nil:
			return fmt.Errorf("osd.%d was removed from the map: %w", b.ID, objstore.NotPermitted)
		case o.UUID != "" && o.UUID != b.UUID:
			return fmt.Errorf("osd.%d has directory %s, not %s: %w", b.ID, o.UUID, b.UUID, objstore.NotPermitted)
		case b.Run == "" || b.Run == o.Run: // a program that does not count, or the same start again
		case b.Starts <= o.Starts:
			return fmt.Errorf("osd.%d was started %s, but its directory is at start %d: it is a copy or from a backup and lacks acknowledged writes: %w",
				b.ID, plural.Count(o.Starts, "time", "times"), b.Starts, objstore.NotPermitted)
		case o.Run != "" && (b.Addr != o.Addr || BindAddr(b.Addr) != b.Addr): // who has the IP address of the last start and its port has outlived it
			if _, ok := there[b.ID]; ok {
				return fmt.Errorf("osd.%d is still running at %s; stop it first: %w", b.ID, o.Addr, objstore.Unavailable)
			}
		}
		if err := checkBookmark(ctx, m, o, b); err != nil {
			return err
		}
		if cm.Founder == "" {
			cm.Founder = b.UUID
		}
		if o.HeldDown == objstore.HeldForFailure && b.Run != o.Run {
			o.HeldDown = "" // a restart ends a failure
		}
		o.UUID, o.Addr, o.Starts, o.Run = b.UUID, b.Addr, b.Starts, b.Run
		if o.HeldDown != "" {
			return nil
		}
		o.Up, o.DownAt, o.UpAt = true, 0, m.now().Unix()
		if o.Class == objstore.NoClass {
			o.Class = b.Class
		}
		if o.AutoOut {
			o.In, o.AutoOut = true, false
		}
		return nil
	})
}

// Beats is an OSD's presence: it is up while somebody beats.
type Beats struct {
	m     *Monitor
	key   string
	lease clientv3.LeaseID
	last  string

	osd      int
	bookmark uint64 // as saved
}

// BeginBeats notes that an OSD is there.
func (m *Monitor) BeginBeats(ctx context.Context, id int) (*Beats, error) {
	lease, err := m.client.Grant(ctx, beatTTL)
	if err != nil {
		return nil, fmt.Errorf("heartbeat of osd.%d: %w", id, m.cause(err))
	}
	return &Beats{m: m, key: prefixBeat + strconv.Itoa(id), lease: lease.ID, osd: id}, nil
}

// Beat passes on a sign of life.
func (b *Beats) Beat(ctx context.Context, r Report) error {
	if _, err := b.m.client.KeepAliveOnce(ctx, b.lease); err != nil {
		return fmt.Errorf("%s: %w", b.key, b.m.cause(err))
	}
	defer b.saveBookmark(ctx, r)
	v, err := json.Marshal(r)
	if err != nil || string(v) == b.last {
		return err
	}
	if _, err := b.m.client.Put(ctx, b.key, seal(b.key, v), clientv3.WithLease(b.lease)); err != nil {
		return fmt.Errorf("%s: %w", b.key, b.m.cause(err))
	}
	b.last = string(v)
	return nil
}

// End says that the OSD's connection broke. It is not down for that alone: it
// may be coming back, or be with another monitor by now.
func (b *Beats) End(ctx context.Context) {
	b.m.client.Revoke(ctx, b.lease) // else it ends by itself
}

// reports are the last reports of those OSDs that are there.
func (m *Monitor) reports(ctx context.Context) (map[int]Report, error) {
	res, err := m.client.Get(ctx, prefixBeat, clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("look for OSDs: %w", m.cause(err))
	}
	out := map[int]Report{}
	for _, kv := range res.Kvs {
		id, err := strconv.Atoi(strings.TrimPrefix(string(kv.Key), prefixBeat))
		var r Report
		var b []byte
		if err == nil {
			b, err = unseal(string(kv.Key), kv.Value)
		}
		if err == nil && json.Unmarshal(b, &r) == nil {
			out[id] = r
		}
	}
	return out, nil
}

// Judge marks OSDs down and out, as long as this monitor leads, until ctx ends.
func (m *Monitor) Judge(ctx context.Context) error {
	tick := time.NewTicker(judgeEvery)
	defer tick.Stop()
	var since time.Time // this monitor leads
	missing := map[int]bool{}
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		m.watchLeaders(ctx)
		s := m.etcd.Server
		if s.Leader() != s.MemberID() {
			since = time.Time{}
			continue
		}
		if since.IsZero() {
			since = time.Now()
			clear(missing)
			clear(m.slowTimers)
			m.arbiter = arbiter{}
		}
		if time.Since(since) < settleTime {
			continue
		}
		if err := m.judge(ctx, missing); err != nil && ctx.Err() == nil {
			m.log.Warn("cannot update OSD states", "err", err)
		}
	}
}

func (m *Monitor) judge(ctx context.Context, missing map[int]bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	there, err := m.reports(ctx)
	if err != nil {
		return err
	}
	cm, rev, err := m.get(ctx)
	if err != nil {
		return err
	}
	if newest := newerMap(cm, there); newest != nil {
		return m.adopt(ctx, newest)
	}
	now := time.Now()
	downFor := m.downTimer.observe(now, cm)
	m.arbiter.observe(now, cm, there)
	down, out := []int{}, []int{}
	in := 0
	for _, o := range cm.OSDs {
		if o.In {
			in++
		}
	}
	for _, o := range cm.OSDs {
		_, ok := there[o.ID]
		switch {
		case ok && o.HeldDown == "" || o.Addr == "":
			delete(missing, o.ID)
		case o.Up && missing[o.ID] && !cm.HasFlag(objstore.FlagNoDown) && !m.arbiter.excuses(o):
			down = append(down, o.ID) // missed twice
		case o.Up:
			missing[o.ID] = true
		case o.In && downFor[o.ID] > m.outAfter && !cm.HasFlag(objstore.FlagNoOut) && mayGoOut(cm, o):
			if float64(in-1) >= minIn*float64(len(cm.OSDs)) {
				out = append(out, o.ID)
				in--
			}
		}
	}
	full := fullness(cm, there)
	if len(down)+len(out)+len(full) == 0 {
		if holds := m.arbiter.changes(); len(holds) > 0 {
			return m.setHolds(ctx, cm.Epoch, holds)
		}
		if changes := m.slowTimers.changes(now, cm, there); len(changes) > 0 {
			return m.markSlow(ctx, changes)
		}
		return errors.Join(settleHolders(ctx, m, cm, rev, there), m.splitNext(ctx, cm, there))
	}
	_, err = m.Update(ctx, func(cm *objstore.Map) error {
		for i := range cm.OSDs {
			o := &cm.OSDs[i]
			if slices.Contains(down, o.ID) {
				markDown(o, m.now())
			}
			if slices.Contains(out, o.ID) && !o.Up {
				o.In, o.AutoOut = false, true
			}
			if how, ok := full[o.ID]; ok {
				o.Full = how
			}
		}
		return nil
	})
	if err == nil {
		m.log.Warn("OSDs marked", "down", down, "out", out, "full", full)
	}
	return err
}

// fullness tells the OSDs whose disks are more or less full than the map has it.
func fullness(cm *objstore.Map, there map[int]Report) map[int]objstore.Fullness {
	changed := map[int]objstore.Fullness{}
	for _, o := range cm.OSDs {
		r, ok := there[o.ID]
		if !ok {
			continue
		}
		if how := cm.Ratios.Fullness(r.Total, r.Free, o.Full); how != o.Full {
			changed[o.ID] = how
		}
	}
	return changed
}
