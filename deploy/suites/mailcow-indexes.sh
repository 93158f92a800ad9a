#!/bin/sh
# A hook for mailcow's data/hooks/dovecot. It keeps indexes and lock files with the mail, so that
# several hosts share them. Dovecot rebuilds the indexes, including those for full-text search.
# Use it only with Maildir, which is mailcow's default: dbox has its flags only in the indexes.
set -eu
userdb=/etc/dovecot/sql/dovecot-dict-sql-userdb.conf

sed -i -E 's,:(VOLATILEDIR|INDEX)=/var/[a-z_]+/%u,,g' $userdb
if grep -q -e /var/volatile -e /var/vmail_index $userdb; then
	echo "pillarbox: $userdb has changed and still uses local directories; use the previous image, or update $0" >&2
	exit 1
fi
