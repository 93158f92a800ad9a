package accesstokens

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pillarbox/mon/internal/db"
	"pillarbox/mon/monapi"
	"pillarbox/objstore"
)

// stored is a database that has only the record, and cannot be changed.
type stored struct {
	db.Store
	record []byte
}

func (s stored) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return &clientv3.GetResponse{Kvs: []*mvccpb.KeyValue{{Key: []byte(key), Value: []byte(db.Seal(key, s.record))}}}, nil
}

func TestAccessTokensFixture(t *testing.T) {
	record, err := os.ReadFile("testdata/tokens-1.json")
	if err != nil {
		t.Fatal(err)
	}
	hash := monapi.ID{ID: strings.Repeat("2", 64)}
	got, err := Service{DB: stored{record: record}}.Find(t.Context(), hash)
	if err != nil || got == nil {
		t.Fatalf("got %v, %v", got, err)
	}
	if got.Name != "panel" || got.Role != monapi.RoleAdmin || !slices.Equal(got.Domains, []string{"example.org", "example.net"}) || got.Expires.Month() != 4 {
		t.Errorf("the token is %+v", got)
	}
	newer := Service{DB: stored{record: []byte(strings.Replace(string(record), `"format":1`, `"format":2`, 1))}}
	if got, err := newer.Find(t.Context(), hash); got != nil || !errors.Is(err, objstore.Unsupported) {
		t.Errorf("a newer record gives %v, %v", got, err)
	}
	if _, err := newer.Revoke(t.Context(), monapi.ID{ID: "anna"}); !errors.Is(err, objstore.Unsupported) {
		t.Errorf("a change of a newer record gives %v", err)
	}
}
