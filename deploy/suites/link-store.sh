#!/bin/sh
# Replaces a container's mail directory by a link to the store, and runs the image's own command.
# Unlike a bind mount, the link leads to the new mount after the store has restarted.
#
#   link-store.sh DIRECTORY COMMAND...
set -eu
dir=$1
shift

if grep -q " ${dir}[ /]" /proc/self/mounts; then
	echo "pillarbox: $dir is still a volume; import its mail, and delete its line from the Compose file" >&2
	exit 1
fi
if [ ! -L "$dir" ]; then
	[ ! -e "$dir" ] || mv "$dir" "$dir.image"
	ln -s /store/mail "$dir"
fi

# The image's start-up script creates directories in the store.
mounted() { grep -q ' /store/mail fuse.pillarbox ' /proc/self/mounts && stat -f /store/mail >/dev/null 2>&1; }
trap 'exit 1' TERM INT
mounted || echo "pillarbox: waiting for the store at /store/mail; check that it runs, and check PILLARBOX_SHARED" >&2
until mounted; do sleep 1; done
exec "$@"
