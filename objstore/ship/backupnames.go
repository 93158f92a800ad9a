package ship

import (
	"context"
	"errors"
	"strings"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
)

// HoldsBackups reports whether a backup was ever started in a location.
func HoldsBackups(ctx context.Context, store pool.Store) (bool, error) {
	_, err := getMark(ctx, store, backupEpoch)
	switch {
	case errors.Is(err, objstore.NotFound):
		return false, nil
	case err == nil, errors.Is(err, objstore.Corrupt):
		return true, nil
	}
	return false, err
}

// BeginsBackups reports whether writing an object makes HoldsBackups true.
func BeginsBackups(name string) bool { return name == ownerName(backupEpoch) }

// IsRepairRequest reports whether RequestRepair writes an object.
func IsRepairRequest(name string) bool { return strings.HasPrefix(name, repairPrefix) }

// IsWrittenByPrune reports whether Prune may write an object, apart from deleting it.
func IsWrittenByPrune(name string) bool {
	return strings.HasPrefix(name, lockPrefix) || strings.HasPrefix(name, todoPrefix) || strings.HasPrefix(name, gatePrefix)
}
