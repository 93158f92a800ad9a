package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/ship"
)

// shipperAttr is the attribute of the root directory that holds a shipperRecord.
const shipperAttr = "pillarbox.ship.active"

const shipperRecordInterval = time.Minute

// shipperRecord is written by the active one of several shippers, and is shipped like any change.
// From it, a successor recognizes an owner that is not ship.Mark.OfCluster, and a copy without
// bookmarks shows that the cluster went back in time.
type shipperRecord struct {
	FSID  string `json:"fsid"`
	Owner string `json:"owner"` // ship.Mark.ID
	Count uint64 `json:"count"`
}

// parseShipperRecord takes the results of GetXattr. An absent record is zero.
func parseShipperRecord(value []byte, err error) (r shipperRecord, _ error) {
	if err == nil {
		err = json.Unmarshal(value, &r)
	}
	if err != nil && !errors.Is(err, objstore.NoAttr) && !objstore.Gone(err) { // a new copy has no root directory
		return r, fmt.Errorf("read the record of the active shipper: %w", err)
	}
	return r, nil
}

// checkRecord fails if the local copy is newer than the cluster. It precedes the copy's first update.
func (s *shipper) checkRecord(ctx context.Context) error {
	copied, err := parseShipperRecord(s.osd.GetXattr(ctx, s.osd.Map().Group(objstore.RootVolume), rootDir, shipperAttr))
	if err != nil || copied.FSID != s.cluster.Map.FSID {
		return err
	}
	live, err := parseShipperRecord(s.reader.Client.GetXattr(ctx, rootDir, shipperAttr))
	if err != nil || live.Count >= copied.Count {
		return err
	}
	return errors.Join(fault.Foreign.Errorf("%w", ship.ErrAhead), monapi.ShipForked.Send(ctx, s.cluster.Member.Mons.Command, monapi.None{}))
}

// keepRecord advances the record until ctx ends. An idle cluster causes no uploads.
func (s *shipper) keepRecord(ctx context.Context) {
	var due time.Time
	var dueObjects int64
	for range wait.Ticks(ctx, time.Second) {
		shipper := s.ship.Shipper()
		objects := shipper.Stats().Objects
		if !shipper.Whole() || s.mirror.Forked() != nil || objects < dueObjects || time.Now().Before(due) {
			continue
		}
		due = time.Now().Add(shipperRecordInterval)
		if err := s.advanceRecord(ctx); err == nil {
			dueObjects = objects + 2 // the record itself takes one
		} else if ctx.Err() == nil {
			s.opt.Log.Warn("cannot update the record of the active shipper; retrying", "err", err)
		}
	}
}

func (s *shipper) advanceRecord(ctx context.Context) error {
	state, err := ship.LoadState(s.opt.Dir)
	if err != nil {
		return err
	}
	last, err := parseShipperRecord(s.reader.Client.GetXattr(ctx, rootDir, shipperAttr))
	if err != nil {
		return err
	}
	value, err := json.Marshal(shipperRecord{FSID: s.cluster.Map.FSID, Owner: state.ID, Count: last.Count + 1})
	if err == nil {
		_, err = s.reader.Client.Apply(ctx, objstore.SetXattr{Ino: rootDir, Name: shipperAttr, Value: value}, objstore.Committed)
	}
	return err
}
