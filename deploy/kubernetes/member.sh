#!/bin/sh
# The steps that pods run before a daemon starts or stops.
set -eu -o pipefail
umask 077

member=/data/member
new=/data/new  # a new cluster, until its credentials are in the Secret
admin=/secret  # the Secret pillarbox-admin

# await MESSAGE COMMAND... repeats a command until it succeeds.
await() {
	message=$1
	shift
	"$@" && return
	echo "waiting: $message" >&2
	until "$@"; do sleep 1; done
}

# fsGroup can make a key readable by the group, which Pillarbox refuses.
joined() { [ -e "$1/cluster.json" ] && chmod 600 "$1/tls.key"; }

as_admin() (
	copy=$(mktemp -d) || exit
	trap 'rm -r "$copy"' EXIT
	cp $admin/* "$copy" && PILLARBOX_CONF=$copy pillarbox "$@"
)

token() { await "the monitors must issue a token" as_admin token create "$@"; }

# monitors NAME COUNT succeeds if the cluster map has that many monitors of the name.
monitors() { list=$(as_admin mon stat) && [ "$(echo "$list" | grep -c "^mon\.$1 ")" = "$2" ]; }

join_mon() {
	joined $member && return
	await "the Secret pillarbox-admin is missing; for a new cluster, run create-cluster.sh" test -e $admin/cluster.json
	if cmp -s $new/admin/ca.crt $admin/ca.crt && joined $new/mon; then
		mv $new/mon $member
		sync
		rm -r $new
		return
	fi
	n=${POD##*-}
	await "this volume is empty; if mon.$n lost its volume, run 'pillarbox mon rm mon.$n' on another monitor" monitors "$n" 0
	[ "$n" = 0 ] || await "mon.$((n - 1)) joins first" monitors $((n - 1)) 1
	token mon "mon.$n" >/tmp/token
}

# create prints the admin's credentials as a tar archive. Only create-cluster.sh runs it.
create() {
	for n in 1 2 3 4; do
		if nc -w 2 "${POD%-*}-$n.${ADDRESS#*.}" 7101 </dev/null >/dev/null 2>&1; then
			echo "a cluster already exists: mon.$n is running; restore the Secret pillarbox-admin" >&2
			exit 1
		fi
	done
	if [ ! -e $new/admin/cluster.json ]; then
		rm -rf $new
		pillarbox init --data $new/mon --conf $new/admin --name 0 --addr "$ADDRESS:7100" "$@" >/dev/null
	fi
	# The Secret must also work while mon.0 is down.
	sed -i -E 's/^ *(".*-mon-)0(\.[^"]*")$/\10\2, \11\2, \12\2/' $new/admin/cluster.json
	tar -c -C $new/admin .
}

step=$1
shift
case $step in
create) create "$@" ;;
join-mon) join_mon ;;
join-client) joined $member || token client "client.${1:0:57}" | pillarbox join --conf $member ;; # 64 bytes at most
join-osd) joined $member || token osd >/tmp/token ;;
ok-to-stop)
	id=$(sed -n 's/^ *"osd": *\([0-9]*\).*/\1/p' $member/cluster.json)
	await "osd.$id is still needed" as_admin osd ok-to-stop "$id" >/proc/1/fd/2 2>&1
	;;
listens) netstat -ltn | grep ":$1 " ;; # a TCP probe would count as rejected traffic
mount)
	# Mode 0 keeps mail off the node's disk while nothing is mounted.
	grep -q ' /store/mail ' /proc/mounts || mkdir -p -m 0 /store/mail
	exec pillarbox up --settings /config/pillarbox.toml
	;;
*)
	echo "unknown step: $step" >&2
	exit 2
	;;
esac
