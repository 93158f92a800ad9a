// Package access keeps the certificate authority, join tokens, the lists of certificates and
// clients, and the audit log.
package access

import (
	"context"
	"log/slog"
	"time"

	"golang.org/x/sync/semaphore"

	"pillarbox/mon/internal/db"
	"pillarbox/objstore"
)

// Service is one monitor's part of access control.
type Service struct {
	DB  db.Store
	Map func(context.Context) (*objstore.Map, error)
	Now func() time.Time // as most hosts have it
	Log *slog.Logger

	Member     string              // identifies the monitor
	AuditLimit int64               // entries in each part of the log
	Saving     *semaphore.Weighted // orders the writes of contacts

	contacts contacts
}
