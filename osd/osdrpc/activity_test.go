package osdrpc

import (
	"context"
	"reflect"
	"testing"

	"pillarbox/internal/core/activity"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

const unreachableAccount = objstore.VolumeID(43)

type busyBackend struct{ *fake }

func busySample() *activity.Sample {
	s := &activity.Sample{
		Total:    activity.Counts{Ops: 15, Read: 1, Written: 2, Time: 3},
		Accounts: activity.Table[objstore.VolumeID]{objstore.RootVolume: {Ops: 1}, alice: {Ops: 2}, bob: {Ops: 4}, unreachableAccount: {Ops: 8}},
		Clients:  activity.Table[string]{"client.mx1": {Ops: 1}, "client.mx2": {Ops: 14}},
	}
	s.Total.Histogram[9] = 15
	return s
}

func (busyBackend) Activity(context.Context) (*activity.Sample, error) { return busySample(), nil }

func (busyBackend) Above(_ context.Context, ino objstore.Ino) (objstore.Ino, error) {
	if ino.Volume() == unreachableAccount {
		return 0, objstore.Unavailable
	}
	return above(ino)
}

func TestActivityByRole(t *testing.T) {
	a := newAuthority(t)
	_, addr := serve(t, a, 3, "", busyBackend{&fake{}}, ServerOptions{})
	restricted := &activity.Sample{
		Total: activity.Counts{Ops: 2}, Truncated: true,
		Accounts: activity.Table[objstore.VolumeID]{alice: {Ops: 2}}, Clients: activity.Table[string]{"client.mx1": {Ops: 1}},
	}
	for role, want := range map[string]*activity.Sample{roleClient: busySample(), string(pki.ClientOf(mine)): restricted} {
		got, err := connect(t, addr, 3, a.config(t, role, "client.mx1")).Activity(t.Context())
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("role %s: %+v, %v", role, got, err)
		}
	}
}
