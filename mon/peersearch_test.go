package mon

import (
	"net"
	"strings"
	"testing"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// Later rounds replay the earlier changes from etcd's log.
func TestMonitorsChangeAddresses(t *testing.T) {
	q := newQuorum(t)
	for _, hosts := range []string{"127.0.1.1,127.0.1.2,127.0.1.3", "127.0.2.1,127.0.2.2,127.0.2.3", "127.0.3.1"} {
		for i, host := range strings.Split(hosts, ",") {
			peer := q.opts[i].Peer
			_, port, err := net.SplitHostPort(peer.Addr)
			must(t, err)
			peer.Addr, peer.Search = net.JoinHostPort(host, port), hosts
		}
		q.restart()
		for i, m := range q.mons {
			peer := q.opts[i].Peer
			harness.Eventually(t, peer.Name+" announces itself", func() bool {
				return m.present(t.Context(), objstore.MonInfo{Name: peer.Name, Addr: peer.Addr}, &presence{}) == nil
			})
			peer.Search = ""
		}
		q.write(q.mons...)
	}
	q.restart()
	q.write(q.mons...)
	s, err := readHosts(t.Context(), q.mons[1])
	must(t, err)
	for _, opt := range q.opts {
		if got := s.PeerAddrs[opt.Peer.Name]; got != opt.Peer.Addr {
			t.Errorf("%s is a member at %s, want %s", opt.Peer.Name, got, opt.Peer.Addr)
		}
	}
}
