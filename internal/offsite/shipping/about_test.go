package shipping

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"pillarbox/mon/monapi"
)

func TestShippedUsersFollowChanges(t *testing.T) {
	var current []monapi.S3User
	var session uint64
	var failure error
	cache := AboutCache{
		Describe: func(context.Context) (About, error) { return About{Session: session}, failure },
		Users: func(_ context.Context, _ []string, _ map[string]string, answer any) error {
			if _, isForTokens := answer.(*monapi.AccessTokens); isForTokens {
				return nil
			}
			b, err := json.Marshal(current)
			if version, ok := answer.(*string); ok {
				*version = string(b)
				return err
			}
			return errors.Join(err, json.Unmarshal(b, answer))
		},
	}
	for i, users := range [][]monapi.S3User{{{ID: "a"}}, {{ID: "a"}}, {{ID: "a"}, {ID: "b"}}, {}} {
		current, session = users, uint64(i)
		b, err := cache.Encode(t.Context())
		var got About
		if err := errors.Join(err, json.Unmarshal(b, &got)); err != nil || len(got.S3) != len(users) || got.Session != session {
			t.Errorf("step %d: %s, %v", i, b, err)
		}
	}
	failure = errors.New("no monitor is reachable")
	if _, err := cache.Encode(t.Context()); !errors.Is(err, failure) {
		t.Errorf("during an outage: %v", err)
	}
	cache.AllowStale = true
	if b, err := cache.Encode(t.Context()); err != nil || len(b) == 0 {
		t.Errorf("during an outage, with AllowStale: %s, %v", b, err)
	}
}
