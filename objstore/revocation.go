package objstore

import (
	"fmt"
	"time"
)

// Revocation invalidates the certificates of a name that joined before a map epoch.
// The name can join again, and then receives a certificate of a later epoch.
type Revocation struct {
	Epoch uint64    `json:"epoch"`
	Time  time.Time `json:"time"`
}

// Revocations has the latest Revocation of each name. They need no map format, so that
// revoking neither waits for OSDs that are down nor locks out older clients.
type Revocations map[string]Revocation

// Check fails with NotPermitted if the certificate of a name that joined at an epoch is revoked.
func (all Revocations) Check(name string, joined uint64) error {
	if r := all[name]; joined < r.Epoch {
		return fmt.Errorf("the credentials of %s were revoked at %s; join again with a new token: %w", name, r.Time.Format(time.RFC3339), NotPermitted)
	}
	return nil
}
