package pki

import (
	"crypto/x509"
	"strconv"

	"pillarbox/objstore"
)

// A certificate's subject has the map epoch at which its holder joined, as the attribute
// serialNumber. Renewal keeps it, so that a revocation covers renewed certificates too.

// JoinEpoch returns the epoch at which a certificate's holder joined. It is 0 for the first
// monitor, and for certificates from the first release.
func JoinEpoch(cert *x509.Certificate) uint64 {
	epoch, err := strconv.ParseUint(cert.Subject.SerialNumber, 10, 64)
	if err != nil {
		return 0
	}
	return epoch
}

func epochAttribute(joined uint64) string {
	if joined == 0 {
		return "" // the subject must not change at renewal; see Owner
	}
	return strconv.FormatUint(joined, 10)
}

// CheckRevoked fails with objstore.NotPermitted if a certificate is revoked.
func CheckRevoked(cert *x509.Certificate, revoked objstore.Revocations) error {
	return revoked.Check(cert.Subject.CommonName, JoinEpoch(cert))
}

// Holder returns the identity in a certificate.
func Holder(cert *x509.Certificate) (Identity, error) { return identityOf(cert) }
