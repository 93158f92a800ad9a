package pool_test

import (
	"errors"
	"testing"

	"pillarbox/objstore"
	"pillarbox/objstore/pool"
	"pillarbox/objstore/pool/pooltest"
)

func TestRunningOwnerDeletesNothingAfterTakeOver(t *testing.T) {
	ctx, place := t.Context(), pooltest.NewMemory()
	old := pool.Owned(place, "store-a")
	if err := errors.Join(old.Put(ctx, "x", []byte("mail")), place.Put(ctx, pool.OwnerName, []byte("store-b"))); err != nil {
		t.Fatal(err)
	}
	if err := old.Delete(ctx, []string{"x"}); !errors.Is(err, objstore.NotPermitted) {
		t.Errorf("with another marker: %v", err)
	}
	if err := errors.Join(place.Delete(ctx, []string{pool.OwnerName}), old.Delete(ctx, []string{"x"})); !errors.Is(err, objstore.Unavailable) {
		t.Errorf("without a marker: %v", err)
	}
	if err := place.Get(ctx, "x", 0, make([]byte, 4)); err != nil {
		t.Error(err)
	}
}
