#!/bin/bash
# Creates the cluster, once, after "kubectl apply". No pod does that by itself.
#
#   [NAMESPACE=pillarbox] create-cluster.sh [OPTIONS OF pillarbox init]
set -eu -o pipefail

kubectl=(kubectl --namespace "${NAMESPACE:-pillarbox}")
secret=$("${kubectl[@]}" get secret pillarbox-admin --ignore-not-found -o name)
if [ -n "$secret" ]; then
	echo "a cluster already exists: the Secret pillarbox-admin holds its credentials" >&2
	exit 1
fi
echo "Waiting for pillarbox-mon-0 to start with an empty volume"
for condition in create 'jsonpath={.status.initContainerStatuses[0].state.running.startedAt}'; do
	"${kubectl[@]}" wait pod/pillarbox-mon-0 --for "$condition" --timeout 5m >/dev/null
done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/admin"
"${kubectl[@]}" exec pillarbox-mon-0 -c join -- sh /config/member.sh create "$@" >"$work/tar"
tar -xf "$work/tar" -C "$work/admin"
"${kubectl[@]}" create secret generic pillarbox-admin --from-file "$work/admin"
