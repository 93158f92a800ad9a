package access

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"sync"
	"time"

	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// The errors of Authenticator.Check.
var (
	ErrBadToken = errors.New("the token is wrong, expired or revoked")
	ErrTooOften = errors.New("too many requests; wait a second, and repeat this one")
)

const (
	lookupTimeout = 3 * time.Second
	// unconfirmedFor is how long after its last confirmation a token still shows health, while the monitors do not respond.
	unconfirmedFor = 12 * time.Hour
)

// NewSecret returns a token with 130 random bits, so a fast hash protects it.
func NewSecret() string { return monapi.SecretPrefix + rand.Text() }

// Hash returns the value of monapi.AccessToken.Hash.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// Authenticator asks the monitors for each request, so a revocation takes effect at once on every server.
type Authenticator struct {
	monitors monapi.Sender
	fileHash string

	byToken, byAddress *limits

	mu        sync.Mutex
	confirmed map[string]confirmation // by hash
}

type confirmation struct {
	token monapi.AccessToken
	time  time.Time
}

// NewAuthenticator also accepts the secret in the dashboard's own file, as an admin. That needs no monitor.
func NewAuthenticator(monitors monapi.Sender, fileSecret string) *Authenticator {
	return &Authenticator{
		monitors: monitors, fileHash: Hash(fileSecret), confirmed: map[string]confirmation{},
		byToken: newLimits(20, 200), byAddress: newLimits(2, 50),
	}
}

// Check returns the grant of the token with a hash, and counts a request. Unknown tokens are
// counted by the sender's address, so they cannot lock out those that are in use.
func (a *Authenticator) Check(ctx context.Context, hash, address string) (Grant, error) {
	isFile := subtle.ConstantTimeCompare([]byte(hash), []byte(a.fileHash)) == 1
	a.mu.Lock()
	last, isKnown := a.confirmed[hash]
	a.mu.Unlock()
	limit, key := a.byAddress, address
	if isFile || isKnown {
		limit, key = a.byToken, hash
	}
	if !limit.allow(key) {
		return Grant{}, ErrTooOften
	}
	if isFile {
		return Grant{AccessToken: monapi.AccessToken{Name: monapi.FileTokenName, Role: monapi.RoleAdmin, Hash: hash}}, nil
	}
	g, err := a.lookUp(ctx, hash)
	if errors.Is(err, objstore.Unavailable) && isKnown && time.Since(last.time) < unconfirmedFor {
		g, err = Grant{AccessToken: last.token, Unconfirmed: true}, nil
	}
	if !g.Expires.IsZero() && !time.Now().Before(g.Expires) {
		return Grant{}, ErrBadToken
	}
	return g, err
}

func (a *Authenticator) lookUp(ctx context.Context, hash string) (Grant, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	token, err := monapi.AccessFind.Call(ctx, a.monitors, monapi.ID{ID: hash})
	if err != nil { // the sender is not authenticated, and the cause names hosts
		return Grant{}, objstore.Unavailable.Errorf("the token cannot be checked, because the store does not respond")
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if token == nil {
		delete(a.confirmed, hash)
		return Grant{}, ErrBadToken
	}
	a.confirmed[hash] = confirmation{*token, time.Now()}
	return Grant{AccessToken: *token}, nil
}
