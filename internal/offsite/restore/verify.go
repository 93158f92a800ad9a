package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"pillarbox/internal/offsite/shipping"
	"pillarbox/objstore"
	"pillarbox/objstore/fault"
	"pillarbox/objstore/seal"
	"pillarbox/objstore/ship"
)

// VerifiedBackup is the result of checking one backup.
type VerifiedBackup struct {
	ship.Verified
	Findings

	// RepairRequested means that the next backup uploads the damaged objects again, if the store still has their contents.
	RepairRequested bool `json:"repair_requested,omitempty"`
	SkippedGroups   int  `json:"skipped_groups,omitempty"` // see ship.Groups
}

// Complete reports whether a restore of the backup would bring everything back.
func (v VerifiedBackup) Complete() bool {
	return len(v.Damaged)+v.Unreadable+v.SkippedGroups == 0 && !v.Incomplete()
}

// VerifyBackups checks the latest backup that is not after a time, or all backups if that is zero.
func VerifyBackups(ctx context.Context, location, keyFile string, at time.Time, progress func(done, total int64)) (results []VerifiedBackup, err error) {
	defer func() { err = fault.Opening(err) }()
	backups, err := shipping.BackupsIn(ctx, location, keyFile)
	if err != nil {
		return nil, err
	}
	keys, err := seal.ReadKeys(keyFile)
	if err != nil {
		return nil, err
	}
	times, err := backups.Times(ctx)
	if err != nil {
		return nil, err
	}
	if !at.IsZero() {
		times = slices.DeleteFunc(times, at.Before)
		slices.SortFunc(times, time.Time.Compare)
		times = times[max(len(times)-1, 0):]
	}
	v := &verifier{
		driver:  driver{opt: Options{Progress: progress, Log: slog.New(slog.DiscardHandler)}, keys: keys},
		backups: backups, intact: map[checkedBody]bool{},
	}
	for _, t := range times {
		result := VerifiedBackup{Verified: ship.Verified{Time: t, Damaged: []string{}}}
		if err := v.check(ctx, &result); errors.Is(err, objstore.Corrupt) {
			result.MetadataErrors = append(result.MetadataErrors, err.Error())
		} else if err != nil {
			return nil, err
		}
		results = append(results, result)
	}
	if len(results) > 0 && !slices.ContainsFunc(results, func(v VerifiedBackup) bool { return v.LostFiles+len(v.MetadataErrors) > 0 }) {
		return results, nil
	}
	// A second pass names every damaged object, or says why no backup matches.
	objects, err := backups.Verify(ctx, at, progress)
	for _, o := range objects {
		if i := slices.IndexFunc(times, o.Time.Equal); i >= 0 {
			results[i].Verified = o
		}
	}
	requestRepair(ctx, backups, results)
	return results, err
}

// NewestDamage describes the objects that the newest backup has lost, given the results of
// VerifyBackups. It returns nil after an outage or with a wrong key.
func NewestDamage(results []VerifiedBackup, err error) error {
	if LacksObjects(err) {
		return err
	}
	if n := len(results); n > 0 && len(results[n-1].Damaged) > 0 {
		return fmt.Errorf("object %s is missing or damaged", results[n-1].Damaged[0])
	}
	return nil
}

// requestRepair records the damaged objects in the location. That fails if the location is read-only or full.
func requestRepair(ctx context.Context, backups *ship.Backups, results []VerifiedBackup) {
	damaged := map[string]bool{}
	for _, v := range results {
		for _, name := range v.Damaged {
			damaged[name] = true
		}
	}
	if len(damaged) == 0 || backups.RequestRepair(ctx, slices.Collect(maps.Keys(damaged))) != nil {
		return
	}
	for i, v := range results {
		results[i].RepairRequested = len(v.Damaged) > 0
	}
}

// verifier rehearses the restore of several backups, and reads the bodies that they share once.
type verifier struct {
	driver
	backups *ship.Backups
	intact  map[checkedBody]bool
}

// checkedBody identifies an object of a backup, and the check that it has passed.
type checkedBody struct {
	id                objstore.ChunkID
	stored, needed    uint32
	listed, decrypted bool
}

func (v *verifier) check(ctx context.Context, result *VerifiedBackup) error {
	b, err := v.backups.Get(ctx, result.Time)
	if err != nil {
		return err
	}
	result.Unreadable, result.SkippedGroups = b.Unreadable, len(b.Groups.Skipped)
	s, err := openBackup(ctx, v.backups, b, v.opt.Progress)
	if err != nil {
		return err
	}
	err = v.rehearse(ctx, s, func(ctx context.Context, b *batch) error {
		body := func(id objstore.ChunkID) checkedBody {
			stored, listed := b.index(id)[id]
			return checkedBody{id, stored, b.chunks[id], listed, b.keys[id.Ino.Volume()] != nil}
		}
		err := b.fetch(ctx, func(id objstore.ChunkID) bool { return !v.intact[body(id)] })
		for id := range b.chunks {
			v.intact[body(id)] = err == nil && b.lost[id] == nil
		}
		return err
	})
	if err == nil {
		result.Findings = v.result.Findings
	}
	return err
}
