package osd

import (
	"context"

	"pillarbox/internal/core/activity"
	"pillarbox/objstore"
)

// Activity returns the recent operations of clients.
func (o *OSD) Activity(context.Context) (*activity.Sample, error) { return o.meter.Sample(), nil }

func newMeter(t topology) *activity.Meter {
	if t.distributed() {
		return activity.NewMeter("") // the server names each client
	}
	return activity.NewMeter("local")
}

// changeOp includes the file data that travels in a change. PutChunk counts the rest.
func changeOp(c objstore.Change) activity.Op {
	op := activity.Op{Volume: c.Volume()}
	if w, ok := c.(objstore.Write); ok {
		for _, e := range w.Extents {
			op.Written += len(e.Data)
		}
	}
	return op
}
