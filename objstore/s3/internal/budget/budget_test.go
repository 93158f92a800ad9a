package budget

import "testing"

func TestShares(t *testing.T) {
	p := NewPool(120)
	request := func(user string, n int, fits bool) func() {
		t.Helper()
		ctx, free := p.Open(t.Context())
		Assign(ctx, user)
		if err := Reserve(ctx, n); (err == nil) != fits {
			t.Errorf("%d bytes for %q: %v", n, user, err)
		}
		return free
	}
	request("alice", 120, true)()
	request("", 31, false)
	request("", 30, true)
	free := request("alice", 80, true)
	request("alice", 1, false)
	request("bob", 10, true)
	request("carol", 1, false)
	free()
	request("carol", 80, true)
}
