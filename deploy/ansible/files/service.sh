#!/bin/sh
# Starts, restarts or reloads units and waits until they serve. Prints the log of a unit that fails.
#
#   service.sh start|restart|reload SECONDS UNIT...
set -eu
action=$1 seconds=$2
shift 2
state=/run/pillarbox-deploy
export SYSTEMD_PAGER= SYSTEMD_COLORS=0

fail() {
	echo "$unit failed to $action; its log ends with:"
	journalctl --sync || true
	journalctl --quiet --lines 15 --output cat --unit "$unit"
	exit 1
}

# await: waits for $unit to start. A join can fail briefly, for example right after
# another monitor joined, so systemd may retry a few times.
await() {
	for _ in 1 2 3 4; do
		timeout "$seconds" systemctl start "$unit" && return
		[ "$(systemctl show --property SubState --value "$unit")" = auto-restart ] || break
	done
	fail
}

case $action in
start)
	trap 'for unit; do rm -f "$state/$unit.token"; done' EXIT
	systemctl enable --quiet "$@"
	for unit; do
		systemctl is-active --quiet "$unit" || { systemctl restart --no-block "$unit" && rm -f "$state/$unit.stale"; }
	done
	for unit; do await; done
	;;
restart | reload)
	for unit; do
		timeout "$seconds" systemctl "$action" "$unit" || fail
		rm -f "$state/$unit.stale"
	done
	;;
*)
	echo "usage: $0 start|restart|reload SECONDS UNIT..." >&2
	exit 2
	;;
esac
