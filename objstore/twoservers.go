package objstore

import (
	"fmt"
	"slices"

	"pillarbox/objstore/crush"
)

// In the two-server layout, two hosts hold all data. Each replicated pool has one copy on
// either server, and a write needs every copy whose OSD is up. A witness, or else the admin,
// decides which server continues when they lose contact.

// FlagManualFailover declares the two-server layout for a cluster without a witness.
const FlagManualFailover = "manual-failover"

// HoldReason says why the monitors keep a running OSD down. Other OSDs ignore the Raft
// messages of such an OSD.
type HoldReason string

// The reasons.
const (
	HeldForLink     HoldReason = "link"   // the servers cannot reach each other
	HeldForFailure  HoldReason = "failed" // the OSD refuses requests
	HeldForFailover HoldReason = "fenced" // the admin has failed over to the other server
)

// Witness returns the first witness that is in, or nil. A witness does not count once its
// host has become a server.
func (m *Map) Witness() *OSDInfo {
	for i := range m.OSDs {
		if o := &m.OSDs[i]; o.Witness && o.In && !slices.ContainsFunc(m.OSDs, func(s OSDInfo) bool { return s.holdsData() && s.Host == o.Host }) {
			return o
		}
	}
	return nil
}

// IsWitness reports whether an OSD is a witness.
func (m *Map) IsWitness(id int) bool {
	o := m.OSD(id)
	return o != nil && o.Witness
}

// Hold returns why an OSD is held down, or "".
func (m *Map) Hold(id int) HoldReason {
	if o := m.OSD(id); o != nil {
		return o.HeldDown
	}
	return ""
}

// FencedOSDs returns the OSDs that a manual failover has fenced.
func (m *Map) FencedOSDs() (ids []int) {
	for _, o := range m.OSDs {
		if o.HeldDown == HeldForFailover {
			ids = append(ids, o.ID)
		}
	}
	return ids
}

// Servers returns the sorted names of the hosts on which data can be placed.
func (m *Map) Servers() (hosts []string) {
	for _, o := range m.OSDs {
		if o.holdsData() {
			hosts = append(hosts, o.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// TwoServers reports whether the cluster has the two-server layout. A third server ends it.
func (m *Map) TwoServers() bool {
	if m.Witness() == nil && !m.HasFlag(FlagManualFailover) {
		return false
	}
	hosts := make([]string, 0, 2) // every chunk write asks, so this must not allocate
	for i := range m.OSDs {
		if o := &m.OSDs[i]; o.holdsData() && !slices.Contains(hosts, o.Host) {
			if len(hosts) == 2 {
				return false
			}
			hosts = append(hosts, o.Host)
		}
	}
	return true
}

func (o *OSDInfo) holdsData() bool { return o.In && o.Weight > 0 }

// Mirrored reports whether a pool has one copy on each of two servers.
func (m *Map) Mirrored(p *Pool) bool {
	return p.Coding == nil && p.Outside == nil && p.Size >= 2 && p.Domain() != crush.OSD && m.TwoServers()
}

// Replicas returns how many OSDs a healthy placement group of a pool has.
func (m *Map) Replicas(p *Pool) int {
	switch {
	case !m.Mirrored(p):
		return p.Size
	case m.witnessOf(p) != nil:
		return 3
	}
	return 2
}

// WriteQuorum returns how many OSDs a chunk must reach if up OSDs of its group are up.
func (m *Map) WriteQuorum(p *Pool, up int) int {
	if m.Mirrored(p) {
		return max(1, min(p.MinSize, up))
	}
	return p.MinSize
}

// witnessOf returns the witness that holds a pool's third replica, or nil.
func (m *Map) witnessOf(p *Pool) *OSDInfo {
	if p.Kind != MetaPool || p.Size < 3 || !m.Mirrored(p) {
		return nil
	}
	return m.Witness()
}

// twoServerVoters adapts the OSDs that CRUSH has selected for a metadata group.
func (m *Map) twoServerVoters(p *Pool, set []int) []int {
	if w := m.witnessOf(p); w != nil {
		set = append(set, w.ID)
	}
	return slices.DeleteFunc(set, func(id int) bool { return m.Hold(id) == HeldForFailover })
}

func (m *Map) usesTwoServerFormat() bool {
	return m.HasFlag(FlagManualFailover) ||
		slices.ContainsFunc(m.OSDs, func(o OSDInfo) bool { return o.Witness || o.HeldDown != "" }) ||
		slices.ContainsFunc(m.Tier, func(r TierRule) bool { return r.SmallOnly })
}

// witnessFault describes an invalid witness or hold in the map, or returns "".
func (m *Map) witnessFault() string {
	for _, o := range m.OSDs {
		switch {
		case !slices.Contains([]HoldReason{"", HeldForLink, HeldForFailure, HeldForFailover}, o.HeldDown):
			return fmt.Sprintf("osd.%d is held down for the unknown reason %q", o.ID, o.HeldDown)
		case o.HeldDown != "" && o.Up:
			return fmt.Sprintf("osd.%d is both up and held down", o.ID)
		case o.Witness && o.Weight != 0:
			return fmt.Sprintf("osd.%d is a witness and cannot have a weight", o.ID)
		}
	}
	return ""
}
