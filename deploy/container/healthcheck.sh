#!/bin/sh
# The health check of a mount's container.
pillarbox status "$(awk '$3 == "fuse.pillarbox" { print $2; exit }' /proc/mounts)" || exit 1
