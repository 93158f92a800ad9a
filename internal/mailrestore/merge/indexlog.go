package merge

import (
	"context"

	"pillarbox/internal/core/maildir"
)

const maxIndexLog = 64 << 20

// IndexDeleted reports whether Dovecot has marked the index in a removed directory as deleted.
// It would never open that folder again.
func (m *Mount) IndexDeleted(ctx context.Context, d *Dir) (bool, error) {
	f := d.controlFile(maildir.IndexLogFile)
	if f == nil {
		return false, nil
	}
	log, err := f.Offer().Text(ctx, maxIndexLog)
	return marksDeletion([]byte(log)), err
}

// marksDeletion reads a transaction log.
func marksDeletion(log []byte) (deleted bool) {
	const typeDeleted, typeUndeleted = 0x20000, 0x40000
	for r := range maildir.IndexRecords(log) {
		if r.Type == typeDeleted || r.Type == typeUndeleted {
			deleted = r.Type == typeDeleted
		}
	}
	return deleted
}
