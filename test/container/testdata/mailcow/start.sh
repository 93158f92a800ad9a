#!/bin/sh
# The effects of mailcow's start on storage. A passwd file replaces its SQL query.
set -e
mkdir -p /var/vmail/_garbage /var/vmail/sieve /var/volatile
echo 'keep;' >/var/vmail/sieve/global_sieve_before.sieve
echo 'alice@example.org::5000:5000::::userdb_mail=maildir:/var/vmail/%d/%n/Maildir:VOLATILEDIR=/var/volatile/%u:INDEX=/var/vmail_index/%u' \
	>/etc/dovecot/sql/dovecot-dict-sql-userdb.conf
for dir in /var/vmail /var/vmail/_garbage; do
	[ "$(stat -c %u $dir/)" = 5000 ] || chown -R 5000:5000 $dir
done
chown -R 5000:5000 /var/vmail/sieve /var/volatile /var/vmail_index
for hook in /hooks/*; do
	[ ! -x "$hook" ] || "$hook"
done
exec "$@"
