package monrpc

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pillarbox/mon/monrpc/monv1"
	"pillarbox/mon/pki"
	"pillarbox/objstore"
)

// A client that is bound to a directory gets the map without names of others, and a session.
func TestBoundClient(t *testing.T) {
	var calls []string
	for _, m := range monv1.Mon_ServiceDesc.Methods {
		calls = append(calls, m.MethodName)
	}
	for _, m := range monv1.Mon_ServiceDesc.Streams {
		calls = append(calls, m.StreamName)
	}
	calls = slices.DeleteFunc(calls, func(name string) bool {
		roles, known := may["/"+monv1.Mon_ServiceDesc.ServiceName+"/"+name]
		if !known {
			t.Errorf("%s: who may call it?", name)
		}
		return !slices.Contains(roles, pki.BoundClient)
	})
	if slices.Sort(calls); !slices.Equal(calls, []string{"Renew", "Session", "Watch"}) {
		t.Errorf("it may call %s", strings.Join(calls, ", "))
	}

	m := &objstore.Map{Epoch: 7, Rules: []objstore.PoolRule{{Dir: 5, Pool: 2, Path: "/other.org"}}}
	m.Trash.Set(objstore.TrashRule{Dir: 5, Path: "/other.org"})
	m.Tier.Set(objstore.TierRule{Dir: 5, Path: "/other.org"})
	if got := mapFor(pki.Identity{Role: pki.Client, Name: "client.a"}, m); got != m {
		t.Error("others see another map")
	}
	want := []objstore.PoolRule{{Dir: 5, Pool: 2}}
	got := mapFor(pki.Identity{Role: pki.ClientOf(6), Name: "client.a"}, m)
	if got.Epoch != 7 || !reflect.DeepEqual(got.Rules, want) || m.Rules[0].Path == "" {
		t.Errorf("%+v", got.Rules)
	}
	if b, err := json.Marshal(got); err != nil || strings.Contains(string(b), "other.org") {
		t.Errorf("the map names another tenant: %s, %v", b, err)
	}
}
