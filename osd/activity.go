package osd

import (
	"context"

	"pillarbox/internal/core/activity"
	"pillarbox/objstore"
	"pillarbox/objstore/locks"
)

// Activity returns the recent operations of clients.
func (o *OSD) Activity(context.Context) (*activity.Sample, error) { return o.meter.Sample(), nil }

func newMeter(t topology) *activity.Meter {
	if t.distributed() {
		return activity.NewMeter("") // the server names each client
	}
	return activity.NewMeter(activity.LocalClient)
}

// changeOp includes the file data that travels in a change. PutChunk counts the rest.
func changeOp(c objstore.Change) activity.Op {
	op := activity.Op{Volume: c.Volume()}
	if put, ok := c.(objstore.PutFile); ok {
		c = put.Write()
	}
	if w, ok := c.(objstore.Write); ok {
		for _, e := range w.Extents {
			op.Written += len(e.Data)
		}
	}
	return op
}

// noteWait follows a request that may wait for a lock, and reports whether a wait has ended with it.
func (o *OSD) noteWait(request activity.Request, id activity.WaitID, r locks.Request, a locks.Answer, err error) bool {
	if err != nil || a.Granted {
		return request.EndWait(id) || a.Holder != locks.Lock{}
	}
	holder := activity.Process{PID: a.Holder.Pid}
	if stream := o.replicas.Sessions().Stream(a.Holder.Owner.Session); stream != nil {
		holder.Client = stream.Client()
	}
	request.StillWaiting(id, r.Ino, r.Lock.Pid, holder)
	return false
}
