package monitoring

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

func status(t *testing.T, n *harness.Node) string {
	out, _ := exec.CommandContext(t.Context(), harness.Binary(t), "status", n.Mount).CombinedOutput() // the exit code follows health
	return string(out)
}

// take listens on addr as soon as it is free.
func take(t *testing.T, addr string) (l net.Listener) {
	harness.Eventually(t, addr+" is free", func() bool {
		var err error
		l, err = new(net.ListenConfig).Listen(t.Context(), "tcp", addr)
		return err == nil
	})
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func TestServersStartOnceTheirPortsAreFree(t *testing.T) {
	metrics := harness.FreePort(t)
	n := harness.Start(t, harness.Options{Args: []string{"--metrics", metrics}})
	harness.Eventually(t, "the servers have started", func() bool { return strings.Contains(n.Log(), "serving metrics") })
	s3, err := os.ReadFile(n.Data + "/s3.addr")
	if err != nil {
		t.Fatalf("the store did not get the default S3 port: %v", err)
	}
	addrs := []string{metrics, strings.Fields(string(s3))[0]}

	// A second store leaves the default port to the first, also after a reload.
	second := harness.Start(t, harness.Options{})
	harness.Run(t, "reload", second.Mount)
	if out := status(t, second); strings.Contains(out, "SERVICE_DOWN") {
		t.Errorf("the second store:\n%s", out)
	}

	harness.Run(t, "reload", n.Mount) // the store keeps its claim
	worker := n.Process().WorkerPid()
	check(t, unix.Kill(n.Process().Pid(), unix.SIGSTOP))
	check(t, unix.Kill(worker, unix.SIGKILL))
	taken := []net.Listener{take(t, addrs[0]), take(t, addrs[1])}
	check(t, unix.Kill(n.Process().Pid(), unix.SIGCONT))
	for i, addr := range addrs {
		harness.Eventually(t, "health reports the missing servers", func() bool {
			out := status(t, n)
			return strings.Contains(out, "SERVICE_DOWN") && strings.Contains(out, addr+": bind")
		})
		check(t, taken[i].Close())
		harness.Eventually(t, "the server starts", func() bool { return !strings.Contains(status(t, n), addr+": bind") })
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
		check(t, err)
		check(t, conn.Close())
	}
	if out := status(t, n); strings.Contains(out, "SERVICE_DOWN") {
		t.Errorf("after both servers have started:\n%s", out)
	}
}
