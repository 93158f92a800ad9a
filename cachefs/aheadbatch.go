package cachefs

import (
	"slices"

	"pillarbox/internal/core/prefetch"
	"pillarbox/objstore"
)

// A request costs more CPU time than a small message in it. A host without a disk cache therefore
// loads the next messages of a folder in batches.

// batchFiles is the most messages in one request.
const batchFiles = 24

func (a *ahead) batches() bool { return a.buffer != nil && a.fs.opt.LoadFiles != nil }

// askedAfter counts the messages in a row after one that are brought or queued, up to a limit.
func (box *mailbox) askedAfter(at, step, limit int) (n int) {
	for at += step; n < limit && at >= 0 && at < len(box.mails) && box.mails[at].asked; at += step {
		n++
	}
	return n
}

// takeBatch takes the messages from the queue that share a request with first. It needs mu.
func (a *ahead) takeBatch(first mailPlace) (others []mail) {
	if !a.batches() {
		return nil
	}
	bytes := first.box.mails[first.at].size
	for _, p := range a.queue[:min(len(a.queue), batchFiles-1)] {
		m := p.box.mails[p.at]
		bytes += m.size
		if p.box != first.box || bytes > prefetch.MaxBatchBytes {
			break
		}
		others = append(others, m)
	}
	a.queue = slices.Delete(a.queue, 0, len(others))
	return others
}

// loadBatch leaves the others to further workers, because their bodies may be in a data pool.
func (a *ahead) loadBatch(first mail, others []mail) {
	inos := []objstore.Ino{first.ino}
	for _, m := range others {
		inos = append(inos, m.ino)
	}
	if a.reading.Load() < aheadBusy && a.spare() >= int64(first.size) {
		a.fs.opt.LoadFiles(a.ctx, inos)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.loaded = append(a.loaded, others...)
	for range others {
		a.addWorker()
	}
}
