package kubernetes

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pillarbox/test/harness"
)

const programs = "/var/cache/pillarbox-test/kubernetes"

// node is a Kubernetes cluster of one node, in its own namespaces.
type node struct {
	t        *testing.T
	init     *harness.Process
	messages int // delivered so far
}

func startNode(t *testing.T) *node {
	if _, err := os.Stat(programs + "/.done"); err != nil {
		t.Fatalf("run test/kubernetes/install.sh: %v", err)
	}
	root, err := harness.Root()
	if err != nil {
		t.Fatal(err)
	}
	dir, testdata := t.TempDir(), root+"/test/kubernetes/testdata"
	if out, err := exec.Command("make", "-C", root, "container-root", "DIST="+dir+"/dist").CombinedOutput(); err != nil {
		t.Fatalf("make container-root: %v\n%s", err, out)
	}
	cgroups, name := testdata+"/cgroups.sh", fmt.Sprint("pillarbox-kubernetes-", os.Getpid())
	t.Cleanup(func() {
		harness.Eventually(t, "remove the cgroups", func() bool { return exec.Command(cgroups, name).Run() == nil })
	})
	cmd := exec.Command(cgroups, name, "unshare", "--cgroup", testdata+"/node.sh")
	cmd.Dir = dir
	cmd.Env = []string{
		fmt.Sprintf("PATH=%s/bin:%[1]s/usr/bin:%[1]s/usr/sbin:/usr/sbin:/usr/bin", programs),
		"HOME=" + dir, "KUBECONFIG=" + dir + "/kubeconfig", "PROGRAMS=" + programs, "ROOT=" + root, "TESTDATA=" + testdata,
	}
	cmd.SysProcAttr = &unix.SysProcAttr{
		Cloneflags:   unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC,
		Unshareflags: unix.CLONE_NEWNS,
	}
	n := &node{t: t, init: harness.Daemon(t, cmd)}
	n.init.Await("start the node", func() bool { return strings.Contains(n.init.Log(), "node started") })
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(n.try("kubectl get pods -o wide; tail -n 8 ~/kubelet.log /var/log/pods/*/*/*.log"))
		}
	})
	return n
}

// try runs a shell script on the node.
func (n *node) try(script string) (string, error) {
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(n.init.Pid()), "--mount", "--net", "--pid",
		"timeout", fmt.Sprint(harness.Timeout.Seconds()), "bash", "-euc", script)
	cmd.Env = n.init.Cmd.Env
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (n *node) run(script string) string {
	n.t.Helper()
	out, err := n.try(script)
	if err != nil {
		n.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// fails requires that a script fails with the given text.
func (n *node) fails(script, text string) {
	n.t.Helper()
	if out, err := n.try(script); err == nil || !strings.Contains(out, text) {
		n.t.Fatalf("%s: want a failure with %q, got %v\n%s", script, text, err, out)
	}
}

// await repeats a script until it prints the given text.
func (n *node) await(script, text string) {
	n.t.Helper()
	for expired := range harness.Poll() {
		out, err := n.try(script)
		if strings.Contains(out, text) {
			return
		}
		if expired {
			n.t.Fatalf("%s: want %q, got %v\n%s", script, text, err, out)
		}
	}
}
