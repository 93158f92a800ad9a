#!/bin/sh
# The effects of docker-mailserver's start on storage. It repeats them when an account is added.
set -e
export DMS_VMAIL_UID=5000 DMS_VMAIL_GID=5000
. /usr/local/bin/helpers/utils.sh
while read -r account; do
	mkdir -p "/var/mail/$account/home"
done </accounts
_chown_var_mail_if_necessary
exec "$@"
