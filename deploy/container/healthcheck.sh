#!/bin/sh
# Succeeds if the container's daemon has finished starting and still runs. A mount must also respond.

fail() {
	echo "$1"
	exit 1
}

check_mounts() {
	points=$(awk '$3 == "fuse.pillarbox" { print $2 }' /proc/mounts)
	[ -n "$points" ] || fail "the store is not mounted"
	for point in $points; do
		# printf decodes the escapes of /proc/mounts.
		timeout -s KILL 8 stat -f "$(printf %b "${point//\\/\\0}")" >/dev/null || fail "$point does not respond"
	done
}

# identity STAT prints the ID and start time of a process, unless it is stopped or dead.
identity() { awk '$3 !~ /[TZ]/ { print $1, $22 }' "$1" 2>/dev/null; }

ready=
for file in "$PILLARBOX_READY_DIR"/pillarbox-ready.*; do
	process=/proc/${file##*.}
	# The file may be from before a restart of the container.
	[ -s "$file" ] && [ "$(identity "$file")" = "$(identity "$process/stat")" ] || continue
	ready=yes
	[ "$(tr '\0' '\n' <"$process/cmdline" | sed -n 2p)" != up ] || check_mounts
done
[ -n "$ready" ] || fail "the daemon is not ready; see the container's log"
