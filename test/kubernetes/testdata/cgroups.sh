#!/bin/bash
# "cgroups.sh NAME COMMAND..." runs a command in new cgroups below the caller's.
# "cgroups.sh NAME" removes them.
set -eu
name=$1
shift
while IFS=: read -r _ controller path; do
	root=/sys/fs/cgroup/${controller#name=}
	[ -n "$controller" ] || [ ! -d $root/unified ] || root=$root/unified
	dir=$root$path/$name
	if [ $# = 0 ]; then
		[ ! -d "$dir" ] || find "$dir" -depth -type d -delete
		continue
	fi
	mkdir "$dir"
	[ "$controller" != cpuset ] || cp "$dir"/../cpuset.{cpus,mems} "$dir"
	echo $$ >"$dir/cgroup.procs"
done <<<"$(cat /proc/self/cgroup)"
exec "$@"
