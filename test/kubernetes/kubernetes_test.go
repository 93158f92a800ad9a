// Package kubernetes runs deploy/kubernetes on a real node.
package kubernetes

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pillarbox/test/harness"
)

const (
	createCluster = `"$ROOT/deploy/kubernetes/create-cluster.sh"`
	admin         = "kubectl exec pillarbox-mon-1 -c mon -- pillarbox "
	daemons       = "pillarbox-{mon,osd}-{0,1,2}"
	getAddresses  = "kubectl get pod " + daemons + " -o 'jsonpath={.items[*].status.podIP}'"
)

func TestKubernetes(t *testing.T) {
	harness.Long(t)
	start := time.Now()
	n := startNode(t)
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"install", n.install},
		{"privileges", n.checkPrivileges},
		{"rolling update", n.rollingUpdate},
		{"lost monitor volume", n.loseMonitorVolume},
		{"restart of all pods", n.restartAll},
	} {
		t.Logf("%v: %s", time.Since(start).Round(time.Second), step.name)
		step.run()
		n.deliver()
	}
}

func mail(action string, number int) string {
	return fmt.Sprintf(`python3 "$TESTDATA/mail.py" "$(kubectl get pod dovecot -o jsonpath={.status.podIP})" %s %d`, action, number)
}

// deliver sends a message over LMTP and compares all messages over IMAP.
func (n *node) deliver() {
	n.t.Helper()
	n.messages++
	n.run(mail("deliver", n.messages) + "\n" + mail("check", n.messages))
}

func (n *node) awaitHealth() {
	n.t.Helper()
	n.run("kubectl rollout status statefulset,daemonset,deployment; kubectl wait pod --all --for condition=Ready --timeout 3m")
	n.await(admin+"mon stat | grep -c ^mon | sed s/^/monitors=/", "monitors=3")
	n.await(admin+"health detail", "HEALTH_OK")
}

func (n *node) install() {
	n.run(`kubectl apply -k "$TESTDATA"`)
	n.run(createCluster)
	n.awaitHealth()
	n.run(`log=$(kubectl logs daemonset/pillarbox-mount); ! grep read-ahead <<<"$log"`)
	n.run("install -d -o 5000 -g 5000 /var/lib/pillarbox-node/store/mail/example.org")
	n.run(`kubectl apply --dry-run=server -k "$ROOT/deploy/kubernetes"`)
}

func (n *node) checkPrivileges() {
	out := n.run("kubectl label --dry-run=server --overwrite namespace pillarbox pod-security.kubernetes.io/enforce=restricted")
	if !strings.Contains(out, "pillarbox-mount-") || strings.Count(out, "pillarbox-") != 1 || strings.Contains(out, "other pod") {
		n.t.Fatalf("only the mount may violate the restricted policy:\n%s", out)
	}
}

func (n *node) addresses() []string {
	return strings.Fields(n.run(getAddresses))
}

func (n *node) rollingUpdate() {
	before := n.addresses()
	n.run(admin + "set norecover") // makes ok-to-stop refuse
	n.run("kubectl rollout restart statefulset/pillarbox-osd")
	n.await("kubectl logs pillarbox-osd-2 -c osd", "the norecover flag is set")
	n.deliver()
	n.await("kubectl logs pillarbox-osd-2 -c osd | grep norecover | tail -n +3", "norecover") // the hook keeps asking
	if now := n.addresses(); !slices.Equal(now, before) {
		n.t.Fatalf("an OSD was replaced although ok-to-stop refused: addresses %v, then %v", before, now)
	}
	n.run(admin + "unset norecover; kubectl rollout restart statefulset/pillarbox-mon")
	harness.Eventually(n.t, "all pods have new addresses", func() bool {
		n.deliver()
		out, err := n.try(getAddresses)
		return err == nil && !slices.ContainsFunc(strings.Fields(out), func(ip string) bool { return slices.Contains(before, ip) })
	})
	n.awaitHealth()
}

func (n *node) loseMonitorVolume() {
	n.run("kubectl delete pvc/data-pillarbox-mon-0 pod/pillarbox-mon-0")
	n.await("kubectl logs pillarbox-mon-0 -c join", "pillarbox mon rm mon.0")
	n.fails(createCluster, "a cluster already exists: the Secret")
	n.run("kubectl get secret pillarbox-admin -o yaml >~/secret; kubectl delete secret pillarbox-admin")
	n.fails(createCluster, "a cluster already exists: mon.1")
	n.run("kubectl create -f ~/secret")
	n.run(admin + "mon rm mon.0")
	n.awaitHealth()
}

func (n *node) restartAll() {
	n.run(`kubectl patch daemonset pillarbox-mount -p '{"spec":{"template":{"spec":{"nodeSelector":{"no":"node"}}}}}'
		kubectl wait pod -l app=pillarbox-mount --for delete --timeout 3m`)
	n.fails(mail("deliver", 0), "(451, ")
	n.run("kubectl delete pod --grace-period 1 " + daemons + "; kubectl rollout undo daemonset/pillarbox-mount")
	n.awaitHealth()
}
