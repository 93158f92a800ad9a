#!/bin/sh
# Creates the user pillarbox and lets it reach its directories. Starts and restarts nothing.
set -e

getent group pillarbox >/dev/null || groupadd --system pillarbox
getent passwd pillarbox >/dev/null ||
	useradd --system --gid pillarbox --no-create-home --home-dir /var/lib/pillarbox \
		--shell /usr/sbin/nologin --comment "Pillarbox daemons" pillarbox

# The package does not own this directory, so removing the package cannot affect it.
[ -d /var/lib/pillarbox ] || install -d -m 0755 /var/lib/pillarbox

# "pillarbox init" and "pillarbox join" create these directories with mode 0700.
# The files in them stay private. A single-node store stays closed.
for dir in /etc/pillarbox /var/lib/pillarbox; do
	if [ -e $dir/store.json ]; then
		echo "pillarbox: $dir holds a store; set data = \"$dir\" in [mount] of /etc/pillarbox/pillarbox.toml to use it"
	elif [ "$(stat -L -c %U:%a $dir)" = root:700 ]; then
		chgrp pillarbox $dir
		chmod 0710 $dir
	fi
done

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
