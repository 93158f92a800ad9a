package adminapi

import (
	"net/http"

	"pillarbox/cmd/internal/datadir"
)

// Reload replaces a mount's worker. The mount's supervisor serves it, on its own socket.
var Reload = Route[ReloadRequest, ReloadResult]{endpoint{http.MethodPost, "/reload"}, 0}

// Socket returns the name of the socket on which a route is served.
func (e endpoint) Socket() string {
	if e == Reload.endpoint {
		return datadir.SupervisorSocketFile
	}
	return datadir.SocketFile
}

// ReloadRequest selects the new binary.
type ReloadRequest struct {
	Binary string // an absolute path; "" for the path that the mount was started from
}

// ReloadResult is the outcome of a reload.
type ReloadResult struct {
	Report  ReloadReport
	Failure Failure
}

// ReloadReport describes a completed reload.
type ReloadReport struct {
	Mountpoint string  `json:"mountpoint"`
	Binary     string  `json:"binary"`
	OldVersion string  `json:"old_version"`
	Version    string  `json:"version"`
	WorkerPid  int     `json:"worker_pid"`
	Pause      float64 `json:"pause_seconds"` // for which no request was served
}
