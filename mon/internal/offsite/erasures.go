package offsite

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

const (
	keyErasures = db.PrefixRecord + "erasures"

	// These limit the list. An alert that has failed for so long omits the oldest erasures.
	erasureMemory = 35 * 24 * time.Hour
	maxErasures   = 200

	maxErasureID = 32 // bytes
)

// AnnounceErasure can be repeated.
func (m *Service) AnnounceErasure(ctx context.Context, req monapi.ErasureID) (monapi.None, error) {
	if id, err := hex.DecodeString(req.ID); err != nil || len(id) == 0 || len(id) > maxErasureID {
		return monapi.None{}, fmt.Errorf("the ID of an erasure must have 1 to %d hexadecimal bytes: %w", maxErasureID, objstore.Invalid)
	}
	return monapi.None{}, db.EditRecord(ctx, m.DB, keyErasures, func(list *[]monapi.AnnouncedErasure) error {
		next := monapi.AnnouncedErasure{ID: req.ID, Time: m.Now().UTC()}
		for _, e := range *list {
			if e.ID == req.ID {
				return nil
			}
			if !next.Time.After(e.Time) {
				next.Time = e.Time.Add(time.Nanosecond)
			}
		}
		*list = append((*list)[max(0, len(*list)+1-maxErasures):], next)
		return nil
	})
}

// noteErasures adds the recent announcements to st.
func (m *Service) noteErasures(ctx context.Context, st *monapi.Status) error {
	list, err := db.ReadRecord[[]monapi.AnnouncedErasure](ctx, m.DB, keyErasures, clientv3.WithSerializable())
	if list != nil {
		st.Erasures = slices.DeleteFunc(*list, func(e monapi.AnnouncedErasure) bool { return m.Now().Sub(e.Time) > erasureMemory })
	}
	return err
}
