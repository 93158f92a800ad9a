package layer

import (
	"context"
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/pooltest"
)

type refusesUploads struct{ pool.Store }

func (refusesUploads) Put(context.Context, string, []byte) error { return objstore.NotPermitted }

func TestPollDoesNotHideRefusedUploads(t *testing.T) {
	m := NewMetrics()
	s := m.Measure(refusesUploads{pooltest.NewMemory()}, "cloud")
	err := errors.Join(s.Put(t.Context(), "body", []byte{1}), s.Get(t.Context(), "probe", 0, []byte{0}))
	if m.Pools()[0].Away == "" {
		t.Errorf("the pool counts as available after %v", err)
	}
}
