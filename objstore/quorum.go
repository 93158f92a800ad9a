package objstore

// Quorum is the Raft configuration that some metadata placement groups share, as
// their leader sees it. The lists hold sorted OSD IDs.
type Quorum struct {
	PGs      []uint32 `json:"pgs"`
	Voters   []int    `json:"voters"`
	Outgoing []int    `json:"outgoing,omitempty"` // the previous voters, during a joint configuration
	Current  []int    `json:"current"`            // the voters of both lists that respond and have caught up
}
