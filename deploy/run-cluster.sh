#!/bin/bash
# Runs a trial cluster on this machine until Ctrl-C: one monitor, three OSDs and two mounts.
#
#   deploy/run-cluster.sh PILLARBOX DIR PORT [LAYOUT]
#
# With the layout "two", the third OSD is a witness, and each OSD has a monitor beside it.
# DIR holds the data, the logs and the mount points, and a later run reuses it.
# The daemons listen on 127.0.0.1, on PORT and the next four ports, or eight with "two".
set -eu -o pipefail

say() { echo "run-cluster: $*"; }
die() { say "$*" >&2; exit 1; }

[[ $# = [34] && -n $2 ]] || die "usage: $0 PILLARBOX DIR PORT [LAYOUT]"
layout=${4:-three}
case $layout in
three) last_port=65531 ;;
two) last_port=65527 ;;
*) die "LAYOUT must be two or three, not '$layout'" ;;
esac
[[ $3 =~ ^[1-9][0-9]{0,4}$ ]] && [ "$3" -le $last_port ] || die "PORT must be a number from 1 to $last_port, not '$3'"
[ "$(id -u)" = 0 ] || die "mounting needs root"
pillarbox=$(realpath -e -- "$1") dir=$(realpath -m -- "$2") port=$3
export PILLARBOX_CONF=$dir/admin

mkdir -p "$dir"
lock=$dir/run-cluster.lock
[ -e "$lock" ] || [ -z "$(ls -A "$dir")" ] || die "$dir is not empty and holds no trial cluster; choose another directory"
exec 9>>"$lock"
flock -n 9 || die "a trial cluster is already running in $dir"
if [ -e "$dir/admin" ]; then
	had=$(cat "$dir/layout" 2>/dev/null || echo three)
	[ "$had" = "$layout" ] || die "$dir holds a cluster with LAYOUT=$had; use that, or choose another directory"
fi
echo "$layout" >"$dir/layout"
mkdir -p "$dir/log"

declare -A pids

# start NAME ARG...: runs a daemon in its own session, so that Ctrl-C reaches only this script.
start() {
	setsid setpriv --pdeathsig TERM "$pillarbox" "${@:2}" </dev/null >>"$dir/log/$1.log" 2>&1 9>&- &
	pids[$1]=$!
}

running() { kill -0 "${pids[$1]}" 2>/dev/null; }

# stop NAME...: stops these daemons together, and fails if one of them fails.
stop() {
	local name stopping=() result=0
	for name; do
		if [ -n "${pids[$name]:-}" ] && kill "${pids[$name]}" 2>/dev/null; then stopping+=("$name"); fi
	done
	for name in "${stopping[@]}"; do
		wait "${pids[$name]}" || [ $? = 143 ] || { say "$name did not stop cleanly; see $dir/log/$name.log" >&2; result=1; }
	done
	return $result
}

# The mounts stop first, because they need the OSDs to commit their changes.
finish() {
	local result=$?
	trap '' INT TERM HUP PIPE
	set +e
	stop mail1 mail2 || result=1
	stop osd0 osd1 osd2 || result=1
	stop mon mon1 mon2 || result=1
	say "stopped; the data stays in $dir"
	exit $result
}
trap finish EXIT
trap 'exit 0' INT TERM HUP

# await WHAT COMMAND...: repeats a command until it succeeds, for up to three minutes.
await() {
	local name output deadline=$((SECONDS + 180))
	until output=$("${@:2}" 2>&1); do
		for name in "${!pids[@]}"; do
			running "$name" || die "$name exited; $dir/log/$name.log ends with:"$'\n'"$(tail -n 5 "$dir/log/$name.log")"
		done
		[ $SECONDS -lt $deadline ] || die "timed out waiting for $1: $output"
		sleep 0.25
	done
}

joined() { [ -e "$dir/$1/cluster.json" ]; }
usable() {
	local health
	health=$("$pillarbox" health detail 2>&1) && return
	echo "$health"
	[[ $health == *HEALTH_WARN* && ! $health =~ PG_AVAILABILITY|PG_DEGRADED|_MISPLACED|OSD_DOWN|POOL_TOO_FEW_OSDS ]]
}

if ! joined admin; then
	[ ! -e "$dir/osd0" ] || die "the admin credentials in $dir/admin are missing; remove $dir to start again"
	rm -rf "$dir/mon" # from an interrupted first run
	"$pillarbox" init --data "$dir/mon" --addr "127.0.0.1:$port" --conf "$dir/admin" >>"$dir/log/mon.log"
fi
say "starting the cluster in $dir"
start mon mon --data "$dir/mon" --addr "127.0.0.1:$port"
more_monitor() { PILLARBOX_TOKEN=${2:-} start "mon$1" mon --data "$dir/mon$1" --addr "127.0.0.1:$((port + 3 + 2 * $1))"; }
votes() { timeout 10 "$pillarbox" mon stat | grep -F "mon.host$1"; }
if [ "$layout" = two ]; then
	for i in 1 2; do # first, because the others need them for a majority
		! joined "mon$i" || more_monitor "$i"
	done
fi
await "the monitor" timeout 2 "$pillarbox" mon stat
if [ "$layout" = two ]; then
	for i in 1 2; do
		joined "mon$i" || more_monitor "$i" "$("$pillarbox" token create mon "mon.host$i")"
		await "mon.host$i to vote" votes "$i"
	done
fi

# The OSDs join one at a time, so that osd.N is in the directory osdN.
for i in 0 1 2; do
	token= role=(--weight 1)
	[ "$layout$i" != two2 ] || role=(--witness)
	joined "osd$i" || token=$("$pillarbox" token create osd)
	PILLARBOX_TOKEN=$token start "osd$i" osd --data "$dir/osd$i" --addr "127.0.0.1:$((port + 2 + i))" --host "host$i" "${role[@]}"
	await "osd.$i to join" joined "osd$i"
done
await "a healthy cluster" usable

for i in 1 2; do
	joined "client$i" || "$pillarbox" token create client "client.mail$i" | "$pillarbox" join --conf "$dir/client$i" >/dev/null
	mkdir "$dir/mail$i" 2>/dev/null || true # it may exist, also as a dead mount that `up` clears
	start "mail$i" up --conf "$dir/client$i" "$dir/mail$i"
	await "the mount $dir/mail$i" "$pillarbox" status "$dir/mail$i"
done

cat <<END

Mounts:    $dir/mail1 and $dir/mail2
OSD pids:  ${pids[osd0]} ${pids[osd1]} ${pids[osd2]}
END
[ "$layout" != two ] || cat <<END
Server 1:  kill -9 ${pids[mon]} ${pids[osd0]}
Server 2:  kill -9 ${pids[mon1]} ${pids[osd1]}
Witness:   kill -9 ${pids[mon2]} ${pids[osd2]}
END
cat <<END
Logs:      $dir/log
Status:    $(printf '%q status --conf %q' "$pillarbox" "$dir/admin")

The cluster is ready. Press Ctrl-C to stop it.
END

# The cluster keeps running if a daemon is killed, so that failures can be tried.
while [ ${#pids[@]} != 0 ]; do
	for name in "${!pids[@]}"; do
		running "$name" || { say "$name exited; see $dir/log/$name.log"; unset "pids[$name]"; }
	done
	sleep 1 9>&- &
	wait $!
done
die "all daemons have exited"
