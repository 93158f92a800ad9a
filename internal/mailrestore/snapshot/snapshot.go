// Package snapshot compares an account in a backup or in shipped data with the live one, and offers
// the missing files to package merge.
package snapshot

import (
	"context"
	"sync"

	"pillarbox/internal/host/reach"
	"pillarbox/internal/mailrestore/direct"
	"pillarbox/internal/mailrestore/mailmerge"
	"pillarbox/objstore"
)

// Snapshot is an earlier state of one account, from a backup or from shipped data.
type Snapshot struct {
	direct.Source
	Top   objstore.Ino
	Owner mailmerge.Owner // with the path that the account had, on this mount
	Above reach.Path      // the directories that were above the account

	// Moved means that the admin has chosen another account for the mail, which keeps its own settings.
	Moved bool
	// Quick and Suspect are those of mailmerge.Comparer.
	Quick, Suspect bool

	Rewind *Rewind // nil unless this is a rollback

	// Locate sets these.
	Path      string // of the live account, which may be missing
	Foreign   bool   // that account may be another person's
	RenamedTo string // the present path of the account itself, if the mount's path does not include it

	live objstore.Ino // the top of the account that it has judged

	salvage bool // see Salvage

	damaged sync.Map // the inodes whose data is missing
}

// Read implements mailmerge.Source.
func (s *Snapshot) Read(ctx context.Context, ino objstore.Ino, off, length uint64) ([]byte, error) {
	data, err := s.Source.Read(ctx, ino, off, length)
	if mailmerge.IsDamaged(err) {
		s.damaged.Store(ino, true)
	}
	return data, err
}

// Damaged counts the files whose data Read has found to be missing.
func (s *Snapshot) Damaged() (files int) {
	for range s.damaged.Range {
		files++
	}
	return files
}
