package objstore

import "fmt"

// HealthCode names a condition that only a mail host or shipper can detect. The
// monitors add their own codes. docs/reference/health.md explains all of them.
type HealthCode string

// The codes. They are stable.
const (
	CacheDisabled     HealthCode = "CACHE_DISABLED"
	CertEnding        HealthCode = "CERT_ENDING"
	ImageFailed       HealthCode = "IMAGE_FAILED"
	KeyMissing        HealthCode = "KEY_MISSING"
	PGAvailability    HealthCode = "PG_AVAILABILITY"
	PoolAway          HealthCode = "POOL_AWAY"
	PoolBacklog       HealthCode = "POOL_BACKLOG"
	PoolBacklogFull   HealthCode = "POOL_BACKLOG_FULL"
	PoolBehind        HealthCode = "POOL_BEHIND"
	PoolDamaged       HealthCode = "POOL_DAMAGED"
	PoolFull          HealthCode = "POOL_FULL"
	PoolNoCredentials HealthCode = "POOL_NO_CREDENTIALS"
	PoolNotCovered    HealthCode = "POOL_NOT_COVERED"
	PoolNotShipped    HealthCode = "POOL_NOT_SHIPPED"
	PoolRefused       HealthCode = "POOL_REFUSED"
	PoolSlow          HealthCode = "POOL_SLOW"
	PoolVersioned     HealthCode = "POOL_VERSIONED"
	ServiceDown       HealthCode = "SERVICE_DOWN"
	SiteReadOnly      HealthCode = "SITE_READ_ONLY"
)

// Problem is an error with a health code.
type Problem struct {
	Code HealthCode
	Err  error
}

func (p *Problem) Error() string { return string(p.Code) + ": " + p.Err.Error() }
func (p *Problem) Unwrap() error { return p.Err }

// Errorf returns a *Problem with this code.
func (c HealthCode) Errorf(format string, args ...any) error {
	return &Problem{c, fmt.Errorf(format, args...)}
}
