package guard

import (
	"crypto/x509"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"

	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Gate enforces revocations on a port. The zero value is ready, and knows no revocation.
type Gate struct {
	mu      sync.RWMutex // a leaf
	epoch   uint64
	revoked objstore.Revocations
	open    map[*gated]struct{}
}

// SetMap adopts the revocations of a newer map, and closes the connections that they cover.
func (g *Gate) SetMap(m *objstore.Map) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.Epoch <= g.epoch {
		return
	}
	g.epoch, g.revoked = m.Epoch, m.Revoked
	for c := range g.open {
		if pki.CheckRevoked(c.cert, g.revoked) != nil {
			delete(g.open, c)
			_ = c.raw.Close() // closing the TLS layer could block on a peer that does not read
		}
	}
}

// Check fails with objstore.NotPermitted if a certificate is revoked.
func (g *Gate) Check(cert *x509.Certificate) error {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return pki.CheckRevoked(cert, g.revoked)
}

// Creds adds the gate to a server's credentials. It calls refused for the handshake of a revoked
// certificate. If that returns nil, the connection stays open, and the server must Check each call.
func (g *Gate) Creds(inner credentials.TransportCredentials, refused func(from net.Addr, err error) error) credentials.TransportCredentials {
	return &gatedCreds{inner, g, refused}
}

type gatedCreds struct {
	credentials.TransportCredentials
	gate    *Gate
	refused func(net.Addr, error) error
}

func (t *gatedCreds) Clone() credentials.TransportCredentials {
	return &gatedCreds{t.TransportCredentials.Clone(), t.gate, t.refused}
}

func (t *gatedCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := t.TransportCredentials.ServerHandshake(raw)
	tlsInfo, _ := info.(credentials.TLSInfo)
	if err != nil || len(tlsInfo.State.PeerCertificates) == 0 {
		return conn, info, err
	}
	c := &gated{Conn: conn, raw: raw, cert: tlsInfo.State.PeerCertificates[0], gate: t.gate}
	if err := t.gate.admit(c); err != nil {
		if err := t.refused(raw.RemoteAddr(), err); err != nil {
			return nil, nil, err // gRPC closes raw
		}
	}
	return c, info, nil
}

func (g *Gate) admit(c *gated) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := pki.CheckRevoked(c.cert, g.revoked); err != nil {
		return err
	}
	if g.open == nil {
		g.open = map[*gated]struct{}{}
	}
	g.open[c] = struct{}{}
	return nil
}

// gated is a connection that a revocation closes.
type gated struct {
	net.Conn
	raw  net.Conn
	cert *x509.Certificate
	gate *Gate
}

func (c *gated) Close() error {
	c.gate.mu.Lock()
	delete(c.gate.open, c)
	c.gate.mu.Unlock()
	return c.Conn.Close()
}
