package mon

import (
	"context"
	"crypto/x509"
	"time"

	"pillarbox/mon/internal/access"
	"pillarbox/mon/internal/s3users"
	"pillarbox/mon/internal/status"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// The types of reports, status, S3 users and access control.
type (
	BackupPolicy    = status.BackupPolicy
	BackupRun       = status.BackupRun
	BackupStatus    = status.BackupStatus
	ShippingStatus  = status.ShippingStatus
	SiteStatus      = status.SiteStatus
	StopReservation = status.StopReservation
	SpaceReport     = status.SpaceReport
	PoolUsage       = status.PoolUsage
	Conversion      = status.Conversion
	Report          = status.Report
	ScrubReport     = status.ScrubReport
	LatencyReport   = status.LatencyReport
	PeerFaults      = status.PeerFaults
	PoolUse         = status.PoolUse
	Changed         = status.Changed
	Status          = status.Status
	HealthCheck     = status.HealthCheck
	HealthSubject   = status.HealthSubject
	OSDStatus       = status.OSDStatus
	NearQuota       = status.NearQuota
	TrashReport     = status.TrashReport
	S3User          = s3users.S3User
	S3Index         = s3users.S3Index
	S3Key           = s3users.S3Key
	Actor           = access.Actor
	AuditResult     = access.AuditResult
	AuditEntry      = access.AuditEntry
	ClientKind      = access.ClientKind
	Program         = access.Program
	ClientInfo      = access.ClientInfo
	CredentialState = access.CredentialState
	Credential      = access.Credential
	TokenInfo       = access.TokenInfo
)

// Their constants.
const (
	CodeUnrepaired    = status.CodeUnrepaired
	MaxDamaged        = status.MaxDamaged
	CodeDamage        = status.CodeDamage
	HealthOK          = status.HealthOK
	HealthWarn        = status.HealthWarn
	HealthErr         = status.HealthErr
	S3ByID            = s3users.S3ByID
	S3ByKey           = s3users.S3ByKey
	S3ByEmail         = s3users.S3ByEmail
	AuditDone         = access.AuditDone
	AuditFailed       = access.AuditFailed
	AuditUnknown      = access.AuditUnknown
	MountClient       = access.MountClient
	GatewayClient     = access.GatewayClient
	ShipperClient     = access.ShipperClient
	CandidateClient   = access.CandidateClient
	LibraryClient     = access.LibraryClient
	UnknownClient     = access.UnknownClient
	CredentialValid   = access.CredentialValid
	CredentialExpired = access.CredentialExpired
	CredentialRevoked = access.CredentialRevoked
)

// KeepS3 takes over users with their secrets in clear, of a store that this one
// continues.
func (m *Monitor) KeepS3(ctx context.Context, list []S3User) error {
	return m.users.KeepS3(ctx, list)
}

// S3Keys returns all users with their secrets in clear text, sorted by ID.
func (m *Monitor) S3Keys(ctx context.Context) ([]S3User, error) {
	return m.users.S3Keys(ctx)
}

// TrackCredential records that a certificate is in use from an address, until done is called.
func (m *Monitor) TrackCredential(cert *x509.Certificate, addr string) (done func()) {
	return m.access.TrackCredential(cert, addr, "")
}

// TrackCredentialOn is TrackCredential for a caller that has stated its host name.
func (m *Monitor) TrackCredentialOn(cert *x509.Certificate, addr, hostname string) (done func()) {
	return m.access.TrackCredential(cert, addr, hostname)
}

// TrackConnection records that a client is connected, until done is called.
func (m *Monitor) TrackConnection(client ClientInfo) (done func()) {
	return m.access.TrackConnection(client)
}

// CA is the cluster's certificate authority, made on first use.
func (m *Monitor) CA(ctx context.Context) (*pki.CA, error) {
	return m.access.CA(ctx)
}

// KeepCA makes an authority the cluster's, which must have none yet.
func (m *Monitor) KeepCA(ctx context.Context, ca *pki.CA) error {
	return m.access.KeepCA(ctx, ca)
}

// Issue makes credentials for an identity.
func (m *Monitor) Issue(ctx context.Context, id pki.Identity) (*pki.Credentials, error) {
	return m.access.Issue(ctx, id)
}

// Renew makes a certificate for who has one.
func (m *Monitor) Renew(ctx context.Context, request []byte, id pki.Identity) ([]byte, error) {
	return m.access.Renew(ctx, request, id)
}

// RenewCertificate is Renew for the holder of a certificate, unless that is revoked.
func (m *Monitor) RenewCertificate(ctx context.Context, request []byte, old *x509.Certificate) ([]byte, error) {
	return m.access.RenewCertificate(ctx, request, old)
}

// NewToken makes a one-time token for a role, and a name unless it is an OSD's.
func (m *Monitor) NewToken(ctx context.Context, role pki.Role, name string, ttl time.Duration) (pki.Token, error) {
	return m.access.NewToken(ctx, role, name, ttl)
}

// SingleNodeStatus is the status of a single-node store whose OSD gave report r.
// Such a store accepts mail until only the OSD's reserve is free.
func SingleNodeStatus(cm *objstore.Map, r Report) *Status { return status.SingleNodeStatus(cm, r) }

// WithActor attributes the commands in ctx to an actor. Only such commands are audited.
func WithActor(ctx context.Context, a Actor) context.Context { return access.WithActor(ctx, a) }

// ActorOf returns the argument of WithActor.
func ActorOf(ctx context.Context) (Actor, bool) { return access.ActorOf(ctx) }

// AuditResultOf classifies the error of a change.
func AuditResultOf(err error) AuditResult { return access.AuditResultOf(err) }

// AuditAddCommand reports a change that did not pass through the monitors.
func AuditAddCommand(command string, result AuditResult) []string {
	return access.AuditAddCommand(command, result)
}

// IsAuditAddCommand reports whether words are the result of AuditAddCommand.
func IsAuditAddCommand(words []string) bool { return access.IsAuditAddCommand(words) }

// CommandText joins words, and quotes those that would be ambiguous.
func CommandText(words ...string) string { return access.CommandText(words...) }

// CheckTokenID fails unless id has the form of a token's ID. The error omits id, which may be a token.
func CheckTokenID(id string) error { return access.CheckTokenID(id) }

// IssueBy makes credentials for an identity, by an authority. A monitor's show
// the authority, too, for those who know only its fingerprint.
func IssueBy(ca *pki.CA, id pki.Identity) (*pki.Credentials, error) { return access.IssueBy(ca, id) }
