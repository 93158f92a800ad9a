package dashboard

import (
	"context"
	"net/http"
	"os"
	"time"

	"pillarbox/cmd/internal/dashboard/desk"
	"pillarbox/mon/monapi"
)

type clientsPage struct {
	frame
	Clients []monapi.ClientInfo
	Err     error
}

func (s *server) clients(w http.ResponseWriter, r *http.Request, c desk.Caller) {
	snap := s.poller.current(time.Now())
	page := &clientsPage{frame: s.frameOf(c, snap, "Clients")}
	if s.store.admin.SingleNode() {
		own := monapi.ClientInfo{Name: "local", Program: monapi.Program{Kind: monapi.MountClient, Place: s.store.point}}
		own.Host, page.Err = os.Hostname()
		if snap.mount != nil {
			own.Version, own.LastContact, own.Connected = snap.mount.Version, snap.time, true
		}
		page.Clients = []monapi.ClientInfo{own}
	} else {
		ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
		defer cancel()
		page.Clients, page.Err = monapi.ClientList.Call(ctx, s.store.admin.Command, monapi.None{})
	}
	s.render(w, http.StatusOK, "clients", page)
}
