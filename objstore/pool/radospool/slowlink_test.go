//go:build ceph && rados

package radospool

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pillarbox/objstore"
	"pillarbox/test/harness"
)

// inOwnNetwork is set for the process that may slow its loopback device down.
const inOwnNetwork = "PILLARBOX_TEST_OWN_NETWORK"

func TestRadosOverSlowLink(t *testing.T) {
	run := func(cmd *exec.Cmd) {
		t.Helper()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
	}
	shell := func(line string) { t.Helper(); run(exec.Command("sh", "-ec", line)) }
	if os.Getenv(inOwnNetwork) == "" {
		t.Setenv(inOwnNetwork, "1")
		run(exec.Command("unshare", "--net", os.Args[0], "-test.run", "^"+t.Name()+"$"))
		return
	}
	shell("ip link set lo up mtu 1500")
	c := harness.StartCeph(t, false)
	c.Run("ceph", "osd", "pool", "create", "mail", "8")
	s, err := Open(map[string]string{"conf": c.Conf, "pool": "mail"})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Create(t.Context(), "first", nil); err != nil {
		t.Fatal(err)
	}
	if err := s.Create(t.Context(), "first", []byte("x")); !errors.Is(err, objstore.Exist) {
		t.Errorf("the second Create: %v", err)
	}
	if err := s.Get(t.Context(), "missing", 0, make([]byte, 1)); !errors.Is(err, objstore.NotFound) {
		t.Errorf("a missing object: %v", err)
	}

	shell("tc qdisc add dev lo root tbf rate 5mbit burst 32kb latency 500ms")
	data := harness.Incompressible(1, objstore.ChunkSize)
	together := func(what string, transfer func(name string) error) {
		var g errgroup.Group
		began := time.Now()
		for i := range 8 {
			g.Go(func() error { return transfer(fmt.Sprint(i)) })
		}
		if err := g.Wait(); err != nil || time.Since(began) < stallLimit {
			t.Fatalf("the %s end after %v: %v", what, time.Since(began), err)
		}
	}
	together("uploads", func(name string) error { return s.Put(t.Context(), name, data) })
	together("downloads", func(name string) error {
		got := make([]byte, len(data))
		err := s.Get(t.Context(), name, 0, got)
		if err == nil && !bytes.Equal(got, data) {
			err = errors.New("object " + name + " differs")
		}
		return err
	})

	shell("tc qdisc del dev lo root")
	c.Run("ceph", "osd", "pause")
	harness.Eventually(t, "an upload to a paused cluster times out", func() bool {
		err := s.Put(t.Context(), "stalled", data)
		return errors.Is(err, objstore.Unavailable) && strings.Contains(err.Error(), "no progress")
	})
}
