package stack

import (
	"context"
	"sync"

	"pillarbox/objstore"
	"pillarbox/objstore/tier"
)

func (s *Stack) newTierWorker(b Backend, opt Options) *tier.Worker {
	w := &tier.Worker{
		Client: s.Client, Store: s.Store, Log: opt.Log,
		Reaches: func(p *objstore.Pool) bool { return opt.Pools.Check(p) == nil },
	}
	if b.Follow == nil {
		w.Changed = func(p objstore.Push) { s.FS.Told(p, func(objstore.Ack) {}) }
	}
	return w
}

// StartTiering moves cold files in the background, unless the credentials are restricted
// to a directory. Call stop before Commit, Suspend or Close. It may be started again.
func (s *Stack) StartTiering(ctx context.Context) (stop func()) {
	if s.restricted() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { s.tier.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// NoteUpload makes tiering look after a bucket promptly.
func (s *Stack) NoteUpload(vol objstore.VolumeID) { s.tier.Uploads.Note(vol) }

// Tiered returns what this Stack has moved.
func (s *Stack) Tiered() tier.Stats { return s.tier.Stats() }

// uncached reports whether a chunk bypasses the disk cache. The cache holds whole chunks,
// and one message is not worth fetching its whole pack from the OSDs.
func (s *Stack) uncached(id objstore.ChunkID) bool {
	_, _, packed := id.Pack()
	return s.Client.Local(id) || packed && s.Client.Map().OutsideOf(id) == nil
}
