#!/bin/bash
# Creates admin credentials in /etc/pillarbox on a monitor's host.
set -eu -o pipefail
cd /
[ ! -e /etc/pillarbox/cluster.json ] || exit 0

# The command may rewrite files in the monitor's directory, so it runs as their owner.
runuser -u pillarbox -- pillarbox token create admin admin --conf /var/lib/pillarbox/mon |
	pillarbox join --conf /etc/pillarbox
