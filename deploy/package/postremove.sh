#!/bin/sh
# Mail, keys, credentials and the user that owns them stay, also after a purge.
set -e

# The destinations of alerts are settings, and a URL among them may hold a secret.
if [ "$1" = purge ]; then
	rm -rf /var/lib/pillarbox-alerts /run/pillarbox-alerts
fi

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
