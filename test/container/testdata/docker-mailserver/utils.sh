#!/bin/sh
_chown_var_mail_if_necessary() {
	[ -z "$(find /var/mail -maxdepth 3 -uid 5000 -gid 5000 -o -print)" ] || chown -R 5000:5000 /var/mail
}
