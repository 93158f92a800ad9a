package dashboard

import (
	"fmt"
	"net/http"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/cmd/internal/summary"
	"pillarbox/objstore"
)

type poolsPage struct {
	frame
	Pools []poolRow // nil if unknown
}

type poolRow struct {
	Pool       *objstore.Pool
	Redundancy string
	Space      summary.PoolSpace
}

func (s *server) pools(w http.ResponseWriter, _ *http.Request, c desk.Caller) {
	snap := s.poller.current(time.Now())
	page := &poolsPage{frame: s.frameOf(c, snap, "Pools")}
	if st := snap.status; st != nil {
		cm := summary.MapOf(st)
		for i, space := range summary.SpaceOf(st).Pools {
			page.Pools = append(page.Pools, poolRow{&st.Pools[i], redundancy(cm, &st.Pools[i]), space})
		}
	}
	s.render(w, http.StatusOK, "pools", page)
}

func redundancy(cm *objstore.Map, p *objstore.Pool) string {
	switch {
	case p.Outside != nil:
		return "external (" + p.Outside.Type + ")"
	case p.Coding != nil:
		return fmt.Sprintf("%d+%d shards, one per %s", p.Coding.K, p.Coding.M, p.Domain())
	case p.Size == 1:
		return "1 copy"
	}
	return fmt.Sprintf("%d replicas, one per %s", cm.Replicas(p), p.Domain())
}
