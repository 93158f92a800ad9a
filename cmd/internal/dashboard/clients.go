package dashboard

import (
	"context"
	"net/http"
	"os"
	"time"

	"pillarbox/internal/core/moncmd"
	"pillarbox/internal/monop"
	"pillarbox/mon"
)

type clientsPage struct {
	frame
	Clients []mon.ClientInfo
	Err     error
}

func (s *server) clients(w http.ResponseWriter, r *http.Request) {
	snap := s.poller.current(time.Now())
	page := &clientsPage{frame: s.frameOf(snap, "Clients")}
	if s.store.admin.SingleNode() {
		own := mon.ClientInfo{Name: "local", Program: mon.Program{Kind: mon.MountClient, Place: s.store.point}}
		own.Host, page.Err = os.Hostname()
		if snap.mount != nil {
			own.Version, own.LastContact, own.Connected = snap.mount.Version, snap.time, true
		}
		page.Clients = []mon.ClientInfo{own}
	} else {
		ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
		defer cancel()
		page.Clients, page.Err = monop.ClientList.Call(ctx, s.store.admin.Command, moncmd.None{})
	}
	s.render(w, http.StatusOK, "clients", page)
}
