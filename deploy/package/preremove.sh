#!/bin/sh
# Stops and disables the services when the package is removed, but not when it is upgraded.
set -e

# dpkg passes the action, and rpm the number of versions that remain.
case $1 in
remove | 0) ;;
*) exit 0 ;;
esac

# Frees the mail servers if the mail has left the store. Otherwise they stay stopped, so that no mail bounces.
if [ -d /run/systemd/system ] && ! pillarbox leave --uninstall && systemctl --quiet is-active pillarbox-mount.service; then
	echo "pillarbox: correct this, or stop the mail servers and pillarbox-mount yourself; then remove the package again" >&2
	exit 1
fi

# Ansible leaves compiled plugins there when root runs the playbooks.
rm -rf /usr/share/pillarbox/ansible/filter_plugins/__pycache__

units="pillarbox-alerts.timer pillarbox-backup.timer pillarbox-dashboard.service pillarbox-mount.service pillarbox-s3.service pillarbox-ship.service pillarbox-replicate.service pillarbox-mon.service"
if [ -d /run/systemd/system ]; then
	# shellcheck disable=SC2086
	systemctl stop $units pillarbox-alerts.service pillarbox-backup.service 'pillarbox-osd@*.service' || true
fi
if command -v systemctl >/dev/null; then
	# shellcheck disable=SC2086
	systemctl --no-reload disable $units pillarbox-osd@.service || true
fi
