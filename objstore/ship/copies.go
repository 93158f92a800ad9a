package ship

import (
	"context"
	"maps"
	"time"

	"pillarbox/internal/core/wait"
	"pillarbox/objstore"
	"pillarbox/objstore/volume"
)

const (
	maxAdvances    = 8        // of one log object past deleted chunks
	maxAdvanceSize = 64 << 20 // bytes of log in such an object
	rescanPause    = 10 * time.Minute
)

// copying reports whether new chunks of OSD pools are copied.
func (s *Shipper) copying() bool { return s.opt.Chunks != nil && s.opt.State.CopyBodies }

// copyState returns Manifest.Copies for the manifest that follows one with the given state.
func (s *Shipper) copyState(before CopyState) CopyState {
	switch scanned, missing := s.ledger.state(); {
	case s.copying() && scanned && missing == 0:
		return CopiesComplete
	case s.copying():
		return CopiesPartial
	case before != "":
		return CopiesStopped
	}
	return ""
}

// leads reports whether a manifest leads to the run that goes on.
func (s *Shipper) leads(m *Manifest) bool {
	return m != nil && s.running() && m.Open.Number == s.run.Number
}

// publishCopyState publishes a new manifest if Manifest.Copies has changed.
func (s *Shipper) publishCopyState(ctx context.Context) error {
	if !s.leads(s.man) {
		return nil
	}
	if state := s.copyState(s.man.Copies); state == s.man.Copies && state == s.offered {
		return nil
	}
	m := *s.man
	return s.publish(ctx, &m)
}

// copyRecord copies the chunks that the next log object references. If one is unreadable, a
// later change may have deleted it, so the record is extended up to the present. Chunks
// that it then still lacks are noted, and the manifest says so before the record is uploaded.
func (s *Shipper) copyRecord(ctx context.Context, rec *record) error {
	tried, failures := wanted{}, copyFailures{}
	for advances := 0; ; advances++ {
		chunks, err := s.copier.named(rec.delta)
		if err != nil {
			return err
		}
		maps.DeleteFunc(failures, func(id objstore.ChunkID, _ copyFailure) bool { _, named := chunks[id]; return !named })
		maps.DeleteFunc(chunks, func(id objstore.ChunkID, length uint32) bool { have, ok := tried[id]; return ok && have >= length })
		s.ledger.skipMissing(chunks)
		failed, err := s.copier.copyAll(ctx, chunks)
		if err != nil {
			return err
		}
		maps.Copy(tried, chunks)
		maps.Copy(failures, failed)
		if !failed.unreadable() || advances == maxAdvances {
			break
		}
		if err := s.advance(ctx, rec); err != nil {
			return err
		}
	}
	s.copier.report(failures)
	s.ledger.fail(failures)
	s.ledger.reject(failures)
	return s.publishCopyState(ctx)
}

func (failures copyFailures) unreadable() bool {
	for _, f := range failures {
		if !f.rejected {
			return true
		}
	}
	return false
}

// report logs one of the failures.
func (c *copier) report(failures copyFailures) {
	for id, f := range failures {
		c.log.Error("cannot copy some bodies to the external pool; a restore lacks them until a retry succeeds",
			"bodies", len(failures), "chunk", id.String(), "err", f.cause)
		return
	}
}

// advance extends a record by the changes that were made until now.
func (s *Shipper) advance(ctx context.Context, rec *record) error {
	if err := s.copier.catchUp(ctx); err != nil {
		if wait.Closed(s.ending) { // the source has stopped, so the record waits for the next start
			return err
		}
		s.log.Debug("cannot read the newest changes", "err", err) // the log has some of them
	}
	deltas := []volume.Delta{rec.delta}
	for upTo := s.src.LoggedTo(); rec.to < upTo && rec.to-rec.from < maxAdvanceSize; {
		more, to, err := s.src.ReadLog(rec.to, upTo, PartSize)
		if unreadable(err) || err == nil && to == rec.to {
			break // the next record meets the gap
		}
		if err != nil {
			return err
		}
		deltas, rec.to = append(deltas, more...), to
	}
	rec.delta = merge(deltas)
	return nil
}

// copyPart copies the chunks that a part of the state references.
func (s *Shipper) copyPart(ctx context.Context, part volume.Delta) error {
	chunks, err := s.copier.named(part)
	if err != nil {
		return err
	}
	s.ledger.skipMissing(chunks)
	failures, err := s.copier.copyAll(ctx, chunks)
	if err != nil {
		return err
	}
	// The scan counts only with the log up to its end, which frees the deleted chunks.
	failed := wanted{}
	for id := range failures {
		failed[id] = 0
	}
	deleted, _ := s.copier.unreferenced(ctx, failed) // after an error, they count as missing
	for id := range deleted {
		delete(failures, id)
	}
	s.copier.report(failures)
	s.ledger.fail(failures)
	return context.Cause(ctx)
}

// scanDue reports whether chunks that the log does not name may lack a copy.
func (s *Shipper) scanDue() bool {
	scanned, _ := s.ledger.state()
	return s.copying() && !scanned && s.leads(s.man) && !time.Now().Before(s.nextScan)
}

// startScan copies the chunks of the whole store while the log is shipped. It takes the
// place of a checkpoint. After an interruption, it skips the copies that exist.
func (s *Shipper) startScan(ctx context.Context) {
	s.log.Info("copying the bodies in OSD pools that the external pool lacks")
	p := &picture{scan: true, done: make(chan struct{})}
	ctx, p.cancel = context.WithCancel(ctx)
	s.picture = p
	s.ledger.beginScan()
	s.wg.Go(func() {
		defer close(p.done)
		p.err = s.scan(ctx)
		p.upTo = s.src.LoggedTo()
	})
}

// outliner is a Source that can list its state without reading the small bodies.
type outliner interface {
	Outline(ctx context.Context, begin func(from uint64) error, key func(volume.Write) error, body func(objstore.ChunkID, uint32) error) error
}

// readKeys calls fn with every key, and with the small bodies unless the source can skip them.
func (s *Shipper) readKeys(ctx context.Context, fn func(volume.Write) error) error {
	begin := func(uint64) error { return nil }
	if src, ok := s.src.(outliner); ok {
		return src.Outline(ctx, begin, fn, func(objstore.ChunkID, uint32) error { return nil })
	}
	return s.src.Picture(ctx, begin, fn)
}

func (s *Shipper) scan(ctx context.Context) error {
	var part volume.Delta
	size := 0
	err := s.readKeys(ctx, func(w volume.Write) error {
		if _, body := volume.ParseBodyKey(w.Key); body {
			return nil
		}
		part = append(part, w)
		if size += len(w.Key) + len(w.Value); size < PartSize {
			return nil
		}
		full := part
		part, size = nil, 0
		return s.copyPart(ctx, full)
	})
	if err != nil {
		return err
	}
	return s.copyPart(ctx, part)
}

// finishScan takes in a scan that has ended.
func (s *Shipper) finishScan(ctx context.Context, p *picture) error {
	if p.err != nil {
		s.picture, s.nextScan = nil, time.Now().Add(maxRetry)
		return p.err
	}
	if err := s.ship(ctx); err != nil {
		return err
	}
	s.picture = nil
	s.endScan()
	return nil
}

// endScan is called when the log is shipped up to the end of a scan or a first checkpoint.
func (s *Shipper) endScan() {
	s.ledger.endScan()
	s.nextScan = time.Now().Add(rescanPause)
}
