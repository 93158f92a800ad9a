package client

// Found counts questions that the cache could answer, and those that it could not.
type Found struct {
	Hits   uint64 `json:"hits"`
	Misses uint64 `json:"misses"`
}

// Stats are how a client of a cluster is doing. The counts began with it; those of
// the embedded store's stay 0.
type Stats struct {
	Names      Found  `json:"names"`
	Attrs      Found  `json:"attrs"`
	Extents    Found  `json:"extents"`
	Bytes      int64  `json:"bytes"` // of memory that the cache takes for all three, about, and at most
	MaxBytes   int64  `json:"max_bytes"`
	Pushes     uint64 `json:"pushes"` // changes that others made and this client was told of
	LeasesLost uint64 `json:"leases_lost"`
	Made       uint64 `json:"made"`        // changes that this client worked out by itself, in volumes that were lent to it
	Asked      uint64 `json:"asked"`       // those that a leader did
	Recalls    uint64 `json:"recalls"`     // volumes that were to be given back
	Releases   uint64 `json:"releases"`    // volumes that this client left to others, because it was idle there
	Waits      uint64 `json:"waits"`       // how often an operation waited for a leader
	Groups     int    `json:"groups"`      // placement groups of volumes
	GroupsAway int    `json:"groups_away"` // those of them that cannot be reached: operations fail without waiting
	OSDsSilent int    `json:"osds_silent"` // OSDs that do not answer this client
}

// Stats tells how the client is doing.
func (c *Client) Stats() Stats {
	q, leases := c.queue.Stats(), c.leases.Stats()
	s := Stats{Pushes: leases.Notifications, LeasesLost: leases.Expiries, Made: q.Local, Asked: q.Remote, Recalls: q.Recalls}
	s.Releases, s.Waits = leases.Releases, c.awaited.Load()+q.Waits
	cache := c.cache.Stats()
	s.Names, s.Attrs, s.Extents = Found(cache.Names), Found(cache.Attrs), Found(cache.Extents)
	s.Bytes, s.MaxBytes = cache.Bytes, cache.MaxBytes
	e := c.now.Load()
	s.Groups = e.Meta().PGs
	if e.only != nil {
		return s
	}
	for _, o := range e.OSDs {
		if !c.peer(o.ID).silentSince().IsZero() {
			s.OSDsSilent++
		}
	}
	for pg := range uint32(s.Groups) {
		if c.groupAway(e, pg) != nil {
			s.GroupsAway++
		}
	}
	return s
}
