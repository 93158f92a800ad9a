package monapi

import (
	"fmt"
	"strings"
	"time"

	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// Commands for credentials, clients and the audit log.
var (
	AuthList    = declareBare[[]Credential](Spec{Name: "auth ls", Access: AdminQuery})
	AuthRevoke  = declare[Target, Changed](Spec{Name: "auth revoke"})
	TokenCreate = declare[NewToken, Token](Spec{Name: "token create"})
	TokenList   = declareBare[[]TokenInfo](Spec{Name: "token ls", Access: AdminQuery})
	TokenRemove = declare[ID, None](Spec{Name: "token rm"})
	ClientList  = declareBare[[]ClientInfo](Spec{Name: "client ls", Access: AdminQuery})
	AuditList   = declare[AuditPage, []AuditEntry](Spec{Name: "audit ls", Access: AdminQuery})
	AuditAdd    = declare[AuditReport, None](Spec{Name: "audit add", Access: AnyClient})
)

// ID identifies a token, an S3 user or an access key.
type ID struct{ ID string }

func (r *ID) params() []param { return []param{arg(&r.ID, text)} }

// NewToken requests a one-time token for joining the cluster.
type NewToken struct {
	Role pki.Role
	Name string        // of the future certificate, if the role needs one
	TTL  time.Duration // 0 means one hour
}

func (r *NewToken) params() []param {
	ttl := codec[time.Duration]{shortDuration, ParseTTL}
	return []param{arg(&r.Role, textOf[pki.Role]()), optionalArg(&r.Name, text, r.Name != ""), option("ttl", &r.TTL, ttl)}
}

// ParseTTL parses the lifetime of a token.
func ParseTTL(s string) (time.Duration, error) {
	valid := func(d time.Duration) bool { return d > 0 && d <= 720*time.Hour }
	return duration(valid, "ttl %q: must be a duration of up to 720h").parse(s)
}

// Token is the response to TokenCreate.
type Token struct {
	Token   string    `json:"token"`
	ID      string    `json:"id,omitempty"`
	Expires time.Time `json:"expires"`
}

// AuditPage requests entries of the audit log, newest first.
type AuditPage struct {
	Before string // the ID of the previous page's last entry; empty for the first page
}

func (r *AuditPage) params() []param { return []param{optionalArg(&r.Before, text, r.Before != "")} }

// AuditReport records a change that did not pass through the monitors.
type AuditReport struct {
	Command string
	Result  string // a mon.AuditResult
}

func (r *AuditReport) params() []param { return []param{arg(&r.Command, text), arg(&r.Result, text)} }

// CredentialState says whether a certificate gives access.
type CredentialState string

// The states of a Credential.
const (
	CredentialValid   CredentialState = "valid"
	CredentialExpired CredentialState = "expired"
	CredentialRevoked CredentialState = "revoked"
)

// Credential is a certificate that the monitors have issued or seen. A revoked name without
// a known certificate has only Name, State and Revoked.
type Credential struct {
	Name      string          `json:"name"`
	State     CredentialState `json:"state,omitempty"`
	Role      pki.Role        `json:"role,omitempty"`
	KeyID     string          `json:"key_id,omitempty"` // stays the same at renewal
	JoinEpoch uint64          `json:"join_epoch,omitempty"`
	Expires   time.Time       `json:"expires,omitzero"`
	LastSeen  time.Time       `json:"last_seen,omitzero"` // to within seenEvery
	Addr      string          `json:"addr,omitempty"`     // at that time
	Host      string          `json:"host,omitempty"`     // as the caller stated it; releases up to 0.4 do not
	Revoked   time.Time       `json:"revoked,omitzero"`
}

// TokenIDLength is how many digits of its hash identify a token. They do not reveal it.
const TokenIDLength = 12

// TokenInfo describes an unused token.
type TokenInfo struct {
	ID      string    `json:"id"`
	Role    pki.Role  `json:"role"`
	Name    string    `json:"name,omitempty"`
	Expires time.Time `json:"expires"`
}

// CheckTokenID fails unless id has the form of a token's ID. The error omits id, which may be a token.
func CheckTokenID(id string) error {
	if len(id) != TokenIDLength || strings.Trim(id, "0123456789abcdef") != "" {
		return fmt.Errorf("a token ID has %d hexadecimal digits; see 'pillarbox token ls': %w", TokenIDLength, objstore.Invalid)
	}
	return nil
}
