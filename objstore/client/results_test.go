package client_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"pillarbox/objstore"
	"pillarbox/objstore/client"
	"pillarbox/objstore/locks"
)

// cutOffOSD loses the request or the response of a Create, and lets the lease expire meanwhile.
type cutOffOSD struct {
	*watched
	arrives  bool
	cutOff   func() // may be nil; runs while the client waits for the response
	attempts atomic.Int32
	stored   map[uint64]objstore.Result
}

func (o *cutOffOSD) OSD(int) (client.OSD, error) { return o, nil }

func (o *cutOffOSD) Apply(ctx context.Context, pg uint32, r objstore.Request, c objstore.Change, p objstore.Promise) (objstore.Result, error) {
	if _, creates := c.(objstore.Create); !creates {
		return o.watched.Apply(ctx, pg, r, c, p)
	}
	o.attempts.Add(1)
	if o.arrives {
		res, err := o.watched.Apply(ctx, pg, r, c, p)
		if err != nil {
			return res, err
		}
		o.stored = map[uint64]objstore.Result{r.Seq: res}
	}
	if o.open[0].Lost([]uint32{pg}); o.cutOff != nil {
		o.cutOff()
	}
	time.Sleep(time.Second)
	return objstore.Result{}, objstore.Unavailable
}

func (o *cutOffOSD) Hold(context.Context, uint32, []objstore.VolumeID, []locks.Held) (bool, error) {
	return o.attempts.Load() == 0, nil
}

func (o *cutOffOSD) Results(context.Context, uint32, []uint64) (map[uint64]objstore.Result, error) {
	return o.stored, nil
}

func TestResultMatchesEffectAfterLeaseExpires(t *testing.T) {
	for _, c := range []struct {
		arrives        bool
		create, lookup error
	}{
		{arrives: true},
		{create: objstore.Fenced, lookup: objstore.NotFound},
	} {
		bubble(t, func(t *testing.T) {
			cluster := newCluster(t, 1, replicated(1, 1))
			cluster.giveUp = true
			osd := &cutOffOSD{watched: &watched{fakeOSD: cluster.osds[0]}, arrives: c.arrives}
			cl, err := client.New(t.Context(), cluster.m, 42, osd, client.Options{})
			want(t, err, nil)
			defer func() { want(t, cl.Close(), nil) }()
			cl.SetWatcher(listener{})
			_, err = cl.GetAttr(t.Context(), root)
			want(t, err, nil)

			_, err = cl.Apply(t.Context(), objstore.Create{Parent: root, Name: "message", Mode: objstore.ModeRegular}, objstore.Committed)
			want(t, err, c.create)
			_, err = cl.Lookup(t.Context(), root, "message")
			want(t, err, c.lookup)
			if n := osd.attempts.Load(); n != 1 {
				t.Errorf("the change was sent %d times, although its lease had expired", n)
			}

			// A rename between accounts can carry the pin of its destination, whose lease has another history.
			other := objstore.VolumeID(1)
			for cluster.m.Group(other) == cluster.m.Group(objstore.RootVolume) {
				other++
			}
			move := objstore.Rename{OldParent: root, OldName: "message", NewParent: objstore.VolumeRoot(other), NewName: "message"}
			_, err = cl.Apply(cl.Pin(t.Context(), other), move, objstore.Committed)
			want(t, err, objstore.CrossVolume)
		})
	}
}

// A planned switch hands all committed changes to the other site. A forced one may lack the change.
func TestResultMatchesEffectAfterASiteSwitch(t *testing.T) {
	for between, result := range map[objstore.Site]error{
		{Role: objstore.SiteStandby, Handover: objstore.HandoverSent}: nil,
		{Role: objstore.SiteSuperseded}:                               objstore.Fenced,
	} {
		bubble(t, func(t *testing.T) {
			cluster := newCluster(t, 1, replicated(1, 1))
			cluster.giveUp = true
			osd := &cutOffOSD{watched: &watched{fakeOSD: cluster.osds[0]}, arrives: true}
			cl, err := client.New(t.Context(), cluster.m, 42, osd, client.Options{})
			want(t, err, nil)
			defer func() { want(t, cl.Close(), nil) }()
			cl.SetWatcher(listener{})
			_, err = cl.GetAttr(t.Context(), root)
			want(t, err, nil)
			osd.cutOff = func() {
				for _, site := range []objstore.Site{between, {Role: objstore.SiteStandby, Term: 1}} {
					m := cl.Map().Clone()
					m.Epoch, m.Site = m.Epoch+1, site
					cl.SetMap(m)
				}
			}
			_, err = cl.Apply(t.Context(), objstore.Create{Parent: root, Name: "message", Mode: objstore.ModeRegular}, objstore.Committed)
			want(t, err, result)
		})
	}
}
