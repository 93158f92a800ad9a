package osd

import (
	"fmt"

	"pillarbox/objstore"
)

// SetMap gives the OSD a newer cluster map; an older one is passed over.
func (o *OSD) SetMap(m *objstore.Map) error {
	if have := o.Map(); m.FSID != have.FSID {
		return fmt.Errorf("osd.%d: a map of store %s, not of %s: %w", o.opt.ID, m.FSID, have.FSID, objstore.Invalid)
	}
	since := o.Map().Site.Since
	if !o.eng.AdvanceMap(m) {
		return nil
	}
	if m.Site.Since != since { // the other site may have left freed chunks and unlinked inodes
		for _, g := range o.replicas.Hosted() {
			events{o}.Leading(g.ID())
		}
	}
	o.recovery.MapChanged()
	for _, peer := range m.OSDs {
		if peer.HeldDown != "" && peer.ID != o.opt.ID {
			o.PeerLost(peer.ID)
		}
	}
	return o.eng.SaveMap()
}

// peer is an OSD, this one included.
func (o *OSD) peer(id int) (Peer, error) {
	if id == o.opt.ID {
		return o, nil
	}
	return o.topology.peer(id)
}
