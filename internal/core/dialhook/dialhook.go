// Package dialhook lets the simulator replace the network between the members of a cluster.
package dialhook

import (
	"context"
	"crypto/tls"
	"net"
)

// Dial, unless it is nil, opens every connection to an OSD or a monitor. The certificate
// in caller identifies the member that connects. Set it before the first connection.
var Dial func(ctx context.Context, caller *tls.Config, addr string) (net.Conn, error)
