package access

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// KeyCA holds the certificate authority.
const KeyCA = "pillarbox/ca"

// Token is the stored form of a join token.
type Token struct {
	Role    pki.Role  `json:"role"`
	Name    string    `json:"name,omitempty"` // empty for OSDs, whose number is allotted
	Expires time.Time `json:"expires"`
}

// storedCA is the authority as the monitors keep it. Whoever has a monitor's
// disk has it.
type storedCA struct {
	Cert []byte `json:"cert"`
	Key  []byte `json:"key"`
}

// CA is the cluster's certificate authority, made on first use.
func (m *Service) CA(ctx context.Context) (*pki.CA, error) {
	for {
		s, err := db.ReadRecord[storedCA](ctx, m.DB, KeyCA)
		if err != nil {
			return nil, fmt.Errorf("read the certificate authority: %w", err)
		}
		if s != nil {
			return pki.ParseCA(s.Cert, s.Key)
		}
		cm, err := m.Map(ctx)
		if err != nil {
			return nil, err
		}
		ca, err := pki.NewCA(cm.FSID)
		if err != nil {
			return nil, err
		}
		if err := m.KeepCA(ctx, ca); err != nil && !errors.Is(err, objstore.Exist) { // another monitor may be first
			return nil, err
		}
	}
}

// KeepCA makes an authority the cluster's, which must have none yet.
func (m *Service) KeepCA(ctx context.Context, ca *pki.CA) error {
	var s storedCA
	var err error
	if s.Cert, s.Key, err = ca.PEM(); err != nil {
		return err
	}
	b, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the certificate authority: %w", err)
	}
	ok, err := m.DB.Commit(ctx, KeyCA, 0, clientv3.OpPut(KeyCA, db.Seal(KeyCA, b)))
	if err == nil && !ok {
		err = fmt.Errorf("a certificate authority already exists: %w", objstore.Exist)
	}
	if err != nil {
		return fmt.Errorf("save the certificate authority: %w", err)
	}
	return nil
}

// IssueBy makes credentials for an identity, by an authority. A monitor's show
// the authority, too, for those who know only its fingerprint.
func IssueBy(ca *pki.CA, id pki.Identity) (*pki.Credentials, error) {
	key, request, err := pki.Request()
	if err != nil {
		return nil, err
	}
	cert, err := ca.Sign(request, id)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", objstore.Invalid, err)
	}
	caCert, _, err := ca.PEM()
	if err != nil {
		return nil, err
	}
	if id.Role == pki.Mon {
		cert = slices.Concat(cert, caCert)
	}
	return &pki.Credentials{CA: caCert, Cert: cert, Key: key}, nil
}

// Issue makes credentials for an identity.
func (m *Service) Issue(ctx context.Context, id pki.Identity) (*pki.Credentials, error) {
	key, request, err := pki.Request()
	if err != nil {
		return nil, err
	}
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	cert, ca, err := m.Sign(ctx, request, id, cm.Epoch)
	if err != nil {
		return nil, err
	}
	return &pki.Credentials{CA: ca, Cert: cert, Key: key}, nil
}

// Renew makes a certificate for who has one.
func (m *Service) Renew(ctx context.Context, request []byte, id pki.Identity) ([]byte, error) {
	cert, _, err := m.Sign(ctx, request, id, 0)
	return cert, err
}

// RenewCertificate is Renew for the holder of a certificate, unless that is revoked.
func (m *Service) RenewCertificate(ctx context.Context, request []byte, old *x509.Certificate) ([]byte, error) {
	id, err := pki.Holder(old)
	if err != nil {
		return nil, err
	}
	cm, err := m.Map(ctx)
	if err != nil {
		return nil, err
	}
	if err := pki.CheckRevoked(old, cm.Revoked); err != nil {
		return nil, err
	}
	cert, _, err := m.Sign(ctx, request, id, pki.JoinEpoch(old))
	return cert, err
}

// Sign makes a certificate; a monitor's shows the authority with it, for those
// who know only its fingerprint.
func (m *Service) Sign(ctx context.Context, request []byte, id pki.Identity, joined uint64) (cert, caCert []byte, err error) {
	ca, err := m.CA(ctx)
	if err != nil {
		return nil, nil, err
	}
	if cert, err = ca.SignJoined(request, id, joined); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", objstore.Invalid, err)
	}
	if caCert, _, err = ca.PEM(); err != nil {
		return nil, nil, err
	}
	if id.Role == pki.Mon {
		cert = slices.Concat(cert, caCert)
	}
	return cert, caCert, m.noteIssued(ctx, cert)
}

// NewToken makes a one-time token for a role, and a name unless it is an OSD's.
func (m *Service) NewToken(ctx context.Context, role pki.Role, name string, ttl time.Duration) (pki.Token, error) {
	switch {
	case role == pki.OSD && name != "":
		return pki.Token{}, fmt.Errorf("an OSD token takes no name; the OSD receives its ID when it joins: %w", objstore.Invalid)
	case role == pki.Host && name != "":
		return pki.Token{}, fmt.Errorf("a host token takes no name; the machine uses its host name: %w", objstore.Invalid)
	case !role.Valid() && role != pki.Host:
		return pki.Token{}, fmt.Errorf("role %q: must be host, mon, osd, client or admin: %w", role, objstore.Invalid)
	case role != pki.OSD && role != pki.Host:
		if role == pki.Admin && name == "" {
			name = "admin"
		}
		if err := (pki.Identity{Role: role, Name: name}).Check(); err != nil {
			return pki.Token{}, fmt.Errorf("%w: %w", objstore.Invalid, err)
		}
	}
	ca, err := m.CA(ctx)
	if err != nil {
		return pki.Token{}, err
	}
	cert, _, err := ca.PEM()
	if err != nil {
		return pki.Token{}, err
	}
	print, err := pki.Fingerprint(cert)
	if err != nil {
		return pki.Token{}, err
	}
	cm, err := m.Map(ctx)
	if err != nil {
		return pki.Token{}, err
	}
	var addrs []string
	for _, mon := range cm.Mons {
		if mon.Addr != "" {
			addrs = append(addrs, mon.Addr)
		}
	}
	if len(addrs) == 0 {
		return pki.Token{}, fmt.Errorf("no monitor has an address to join at: %w", objstore.Unavailable)
	}
	t := pki.NewToken(print, addrs)
	b, err := json.Marshal(Token{role, name, m.Now().Add(ttl).UTC()})
	if err != nil {
		return pki.Token{}, fmt.Errorf("encode a token: %w", err)
	}
	if err := m.DB.PutExpiring(ctx, db.PrefixToken+t.Hash(), b, ttl); err != nil {
		return pki.Token{}, fmt.Errorf("save a token: %w", err)
	}
	return t, nil
}

// LookToken is what a token permits. NotPermitted: it does not exist any more.
func (m *Service) LookToken(ctx context.Context, hash string) (Token, error) {
	found, err := db.ReadRecords[Token](ctx, m.DB, db.PrefixToken+hash)
	if err != nil {
		return Token{}, fmt.Errorf("look for the token: %w", err)
	}
	if len(found) != 1 || m.Now().After(found[0].Value.Expires) {
		return Token{}, errNoToken
	}
	return found[0].Value, nil
}

var errNoToken = fmt.Errorf("the token is unknown, used or expired; create another with 'pillarbox token create' (for setup: 'pillarbox token create host'): %w", objstore.NotPermitted)

// SpendToken ends a token: of several that try, one succeeds.
func (m *Service) SpendToken(ctx context.Context, hash string) error {
	res, err := m.DB.Delete(ctx, db.PrefixToken+hash)
	if err != nil {
		return fmt.Errorf("redeem the token: %w", err)
	}
	if res.Deleted != 1 {
		return errNoToken
	}
	return nil
}
