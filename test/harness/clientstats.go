package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
)

// ClientCounters are the delegation counters of client.Stats, whose tests import this package.
type ClientCounters struct {
	Made     uint64 `json:"made"`
	Recalls  uint64 `json:"recalls"`
	Releases uint64 `json:"releases"`
	Waits    uint64 `json:"waits"`
}

// ClientStats returns the counters of the only mount that uses a configuration directory.
// It waits for a mount that is starting. A reload resets the counters.
func ClientStats(t testing.TB, conf string) ClientCounters {
	t.Helper()
	return *awaitStats(t, conf).Client
}

// MountRequests returns how many FUSE requests that mount has served.
func MountRequests(t testing.TB, conf string) (n uint64) {
	t.Helper()
	for _, op := range awaitStats(t, conf).Ops {
		n += op.Count
	}
	return n
}

// MountStatsJSON returns all counters of that mount, as an encoded adminapi.MountStats.
func MountStatsJSON(t testing.TB, conf string) string {
	t.Helper()
	return string(awaitStats(t, conf).raw)
}

type mountStats struct {
	raw    json.RawMessage
	Client *ClientCounters `json:"client"`
	Ops    map[string]struct {
		Count uint64 `json:"count"`
	} `json:"ops"`
}

func awaitStats(t testing.TB, conf string) mountStats {
	t.Helper()
	for expired := range Poll() {
		stats, err := readStats(t.Context(), conf)
		if err == nil {
			return stats
		}
		if expired {
			t.Fatalf("read the counters of the mount of %s: %v", conf, err)
		}
	}
	return mountStats{}
}

func readStats(ctx context.Context, conf string) (none mountStats, _ error) {
	sockets, err := filepath.Glob(filepath.Join(conf, "mounts/*/admin.sock"))
	if err != nil {
		return none, err
	}
	if len(sockets) != 1 {
		return none, fmt.Errorf("found %d admin sockets", len(sockets))
	}
	dir, err := os.Open(filepath.Dir(sockets[0])) // the full path may not fit into a socket address
	if err != nil {
		return none, err
	}
	defer func() { _ = dir.Close() }()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d/admin.sock", dir.Fd()))
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://mount/stats", http.NoBody)
	if err != nil {
		return none, err
	}
	response, err := (&http.Client{Transport: transport, Timeout: Timeout}).Do(request)
	if err != nil {
		return none, err
	}
	defer func() { _ = response.Body.Close() }()
	var body mountStats
	if err := json.NewDecoder(response.Body).Decode(&body.raw); err != nil {
		return none, err
	}
	if err := json.Unmarshal(body.raw, &body); err != nil {
		return none, err
	}
	if body.Client == nil {
		return none, fmt.Errorf("the response (%s) has no client counters", response.Status)
	}
	return body, nil
}
