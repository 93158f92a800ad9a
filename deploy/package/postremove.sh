#!/bin/sh
# Mail, keys, credentials and the user that owns them stay, also after a purge.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
