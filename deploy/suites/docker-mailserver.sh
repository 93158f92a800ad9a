#!/bin/sh
# docker-mailserver creates each account as root, and then runs "chown -R" on all mail. This
# entry point replaces that step by one that follows the link and skips correctly owned trees.
set -eu
helpers=/usr/local/bin/helpers/utils.sh

if ! grep -q _chown_var_mail_if_necessary $helpers; then
	echo "pillarbox: $helpers has changed, so new accounts would belong to root; use the previous image, or update $0" >&2
	exit 1
fi
grep -q /store/mail $helpers || cat >>$helpers <<'END'

_chown_var_mail_if_necessary() {
	find /store/mail -mindepth 1 -maxdepth 3 -ignore_readdir_race -uid "$DMS_VMAIL_UID" -gid "$DMS_VMAIL_GID" \
		-o -prune -exec chown -hR "$DMS_VMAIL_UID:$DMS_VMAIL_GID" {} +
}
END
exec /pillarbox/link-store.sh /var/mail "$@"
