#!/bin/bash
# Runs a Kubernetes cluster of one node in the current directory. It must be process 1
# of new PID, mount, network, UTS and cgroup namespaces. No route leads out of them.
set -eu -o pipefail
[ $$ = 1 ]
ip=10.77.0.1

hostname node
mount -t proc proc /proc
mount -t sysfs sysfs /sys
if [ "$(wc -l </proc/self/cgroup)" = 1 ]; then
	mount -t cgroup2 none /sys/fs/cgroup
	mkdir /sys/fs/cgroup/init
	echo 1 >/sys/fs/cgroup/init/cgroup.procs
else
	mount -t tmpfs none /sys/fs/cgroup
	for controller in $(cut -d: -f2 /proc/self/cgroup); do
		mount --mkdir -t cgroup -o "${controller/name=/none,name=}" none "/sys/fs/cgroup/${controller#name=}"
	done
fi
for dir in /run /var/lib /var/log; do
	mkdir -p ".$dir"
	mount --bind ".$dir" $dir
done
# The kubelet sets these for the whole machine, so it gets copies.
for key in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
	cat /proc/sys/$key >"/run/${key##*/}"
	mount --bind "/run/${key##*/}" /proc/sys/$key
done
mount --make-rshared /
ip link set lo up
ip link add name pods address 02:00:00:00:00:01 up type bridge
ip address add $ip/24 dev pods

openssl req -x509 -newkey rsa:2048 -nodes -subj /O=system:masters/CN=admin -addext subjectAltName=IP:$ip -keyout key -out crt 2>/dev/null
cat >kubeconfig <<EOF
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test, namespace: pillarbox}}]
clusters: [{name: test, cluster: {server: "https://$ip:6443", certificate-authority: crt}}]
users: [{name: test, user: {client-certificate: crt, client-key: key}}]
EOF
mkdir cni
cat >cni/pods.conf <<EOF
{"cniVersion": "0.4.0", "name": "pods", "type": "bridge", "bridge": "pods", "ipam": {"type": "host-local", "subnet": "10.77.0.0/24"}}
EOF
cat >containerd.toml <<EOF
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:latest"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$PROGRAMS/usr/lib/cni", conf_dir = "$PWD/cni"}
EOF
cat >kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: crt}}
clusterDNS: [$ip]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
syncFrequency: 3s
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
volumePluginDir: /run/volume-plugins
EOF
cat >Corefile <<EOF
. {
	kubernetes cluster.local {
		kubeconfig kubeconfig test
	}
}
EOF

start() { { "$@" >"$1.log" 2>&1 || tail "$1.log"; } & }
start etcd --data-dir etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379
start containerd --config containerd.toml
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $ip --allow-privileged \
	--tls-cert-file crt --tls-private-key-file key --client-ca-file crt --service-cluster-ip-range 10.78.0.0/24 \
	--service-account-issuer test --service-account-key-file key --service-account-signing-key-file key \
	--kubelet-client-certificate crt --kubelet-client-key key --kubelet-preferred-address-types InternalIP

# image NAME BUILD-ARGUMENTS...
image() {
	buildah build --quiet --pull-never --tag "docker-archive:$PWD/$1.tar:localhost/$1:latest" "${@:2}"
	ctr --namespace k8s.io images import "$1.tar"
}
image pillarbox --file "$ROOT/deploy/container/Containerfile" dist/container
image pause --file "$TESTDATA/pause.Containerfile" dist/container
image dovecot --file "$TESTDATA/dovecot.Containerfile" /var/cache/pillarbox-test/dovecot24

until kubectl get --raw /readyz >/dev/null 2>&1; do sleep 1; done
start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --kube-api-qps 200 \
	--flex-volume-plugin-dir /run/volume-plugins --pvclaimbinder-sync-period 1s
start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
start kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $ip
start coredns
for n in $(seq 8); do
	mkdir /var/lib/disk$n
	cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk$n}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 100Gi}
  local: {path: /var/lib/disk$n}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
EOF
done | kubectl create --validate=false -f -
echo "node started"
wait -n
