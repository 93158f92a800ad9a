package sim

import (
	"pillarbox/internal/sim/simnet"
	"pillarbox/objstore"
)

// In the two-server layout, the last OSD is the witness, and the others alternate between
// the servers. The only monitor stands for the quorum of three.

func placeOnTwoServers(m *objstore.Map) {
	for i := range m.OSDs {
		m.OSDs[i].Host = []string{"server0", "server1"}[i%2]
	}
	w := &m.OSDs[len(m.OSDs)-1]
	w.Host, w.Weight, w.Witness = "witness", 0, true
}

var twoServerFaults = []fault{
	{"link between machines", (*injection).breakMachineLink},
	{"machine crash", (*injection).crashMachine},
}

// machineOf returns the OSDs that share a host with n.
func (s *simulation) machineOf(n *osdNode) (nodes []*osdNode) {
	m := s.clusterMap()
	for _, other := range s.osds {
		if m.OSD(other.id).Host == m.OSD(n.id).Host {
			nodes = append(nodes, other)
		}
	}
	return nodes
}

// breakMachineLink blocks the traffic from the target's machine to another, and often the reverse.
func (in *injection) breakMachineLink() {
	other, both := in.osds[(in.node.id+1)%len(in.osds)], chance(in.rng, 0.5)
	var blocks []simnet.Fault
	for _, from := range in.machineOf(in.node) {
		for _, to := range in.machineOf(other) {
			if blocks = append(blocks, simnet.Fault{From: from.name, To: to.name, Block: true}); both {
				blocks = append(blocks, simnet.Fault{From: to.name, To: from.name, Block: true})
			}
		}
	}
	in.disturb(blocks...)
}

func (in *injection) crashMachine() {
	in.begin("the machine of %s, for %v", in.node.name, in.length)
	in.cutPower(in.machineOf(in.node))
}
