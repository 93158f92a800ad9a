package osd

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Limits of the work under one hold of flushMu, so that flushes of other groups can
// run between the batches of a large transfer or removal.
const (
	batchItems = 4096
	batchFrees = 1024 // each punches a hole into a segment

	roomRetry = time.Second
)

// canWrite returns nil if a batch can be committed. Called with flushMu held.
func (o *OSD) canWrite() error {
	if o.flushErr != nil {
		return o.flushErr
	}
	return o.roomToFlush()
}

// writeBatch commits what fill adds to a batch, and frees the chunks that the batch
// forgets. A failure is fatal, as for a flush. Called with flushMu held.
func (o *OSD) writeBatch(fill func(*batch) error) error {
	b := newBatch(o)
	if err := fill(b); err != nil {
		return o.failFlush(err)
	}
	if err := b.commit(); err != nil {
		return o.failFlush(err)
	}
	o.finishFlush(nil)
	o.garbage = append(o.garbage, b.freed...)
	if err := o.chunks.Free(b.freed); err != nil {
		o.log.Warn("cannot free the space of removed chunks yet", "err", err)
	}
	return nil
}

// writeBatches calls writeBatch until fill reports that it is done. It releases flushMu
// between batches, and waits for free space while the OSD is running.
func (o *OSD) writeBatches(ctx context.Context, fill func(*batch) (done bool, err error)) error {
	for done := false; !done; {
		o.flushMu.Lock()
		err := errors.Join(ctx.Err(), o.canWrite())
		if err == nil {
			err = o.writeBatch(func(b *batch) (err error) { done, err = fill(b); return err })
		}
		o.flushMu.Unlock()
		if errors.Is(err, errNoRoom) && o.life != nil {
			err = sleep(ctx, roomRetry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// full reports whether a batch of a transfer or removal should end.
func (b *batch) full() bool {
	return b.count >= cmp.Or(b.osd.limits.BatchItems, batchItems) || b.size >= stageBytes || len(b.freed) >= batchFrees
}
