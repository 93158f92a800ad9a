package monapi

import (
	"cmp"
	"fmt"
	"time"

	"pillarbox/internal/core/terminal"
	"pillarbox/objstore"
)

// ClientKind is the job of a client.
type ClientKind string

// The kinds of client.
const (
	MountClient     ClientKind = "mount"
	GatewayClient   ClientKind = "gateway"
	ShipperClient   ClientKind = "ship"
	CandidateClient ClientKind = "ship-candidate" // one of several shippers; the active one is also a ShipperClient
	LibraryClient   ClientKind = "library"
)

// Program is how a client describes itself. The monitors cannot verify it.
type Program struct {
	Kind    ClientKind `json:"kind"`
	Host    string     `json:"host"`
	Place   string     `json:"place,omitempty"` // a mount point, a listening address or a data directory
	Version string     `json:"version"`
}

// ClientInfo is a process that follows the cluster map, or did so recently.
type ClientInfo struct {
	Name string `json:"name"` // of its certificate
	Program
	Addr        string    `json:"addr"`
	LastContact time.Time `json:"last_contact"`
	Connected   bool      `json:"connected"`
	JoinEpoch   uint64    `json:"join_epoch,omitempty"` // of its certificate
	Revoked     bool      `json:"revoked,omitempty"`
	Run         string    `json:"run,omitempty"` // differs after each restart

	Keys *objstore.KeyState `json:"keys,omitempty"` // nil until the client reports them

	AtStandby bool `json:"at_standby,omitempty"` // only in the response to KeyHolders: it is a client of the other site
}

// Label names the client in a message.
func (c ClientInfo) Label() string {
	label := fmt.Sprintf("%s %s", c.Kind, c.Name)
	if host := cmp.Or(c.Host, c.Addr); host != "" {
		label += " on host " + host
	}
	if c.AtStandby {
		label += " at the standby"
	}
	return terminal.Escape(label)
}
