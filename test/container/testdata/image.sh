#!/bin/bash
# Builds a stand-in for a suite's image from ./root, this host's tools and ./start.sh.
# Unless ./root has a Dovecot, it gets this host's Dovecot 2.3.
# The argument is the command that supervisord runs.
set -euo pipefail

mkdir -p root/{usr/{bin,lib,sbin},etc/dovecot/sql,run,var/{lib,mail,vmail}}
install -d -m 1777 root/tmp
[ -e root/bin ] || ln -s usr/bin root/bin
files=(/usr/bin/{sh,cat,chown,find,grep,ln,mkdir,mv,rm,sed,sleep,stat,env})
if [ ! -e root/usr/sbin/dovecot ]; then
	cp -a /usr/lib/dovecot root/usr/lib
	files+=(/usr/sbin/dovecot /usr/bin/doveconf /usr/lib/dovecot/{auth,imap,lmtp,libdcrypt_openssl.so,modules/*.so})
fi
for file in "${files[@]}" $(ldd "${files[@]}" | grep -oP '/\S+(?= \(0x)' | sort -u); do
	[ -e "root$file" ] || install -D "$file" "root$file"
done
for user in root:0 mail:8 dovecot:101 dovenull:102 vmail:5000; do
	echo "${user/:/:x:}:${user#*:}::/:/bin/false" >>root/etc/passwd
	echo "${user/:/:x:}:" >>root/etc/group
done
install start.sh root/docker-entrypoint.sh
ln -s env root/usr/bin/dumb-init
printf '#!/bin/sh\n%s\n' "$1" | install /dev/stdin root/usr/bin/supervisord
tar -cf image.tar -C root .
podman import --change 'ENV PATH=/usr/sbin:/usr/bin' image.tar localhost/suite
rm -r root image.tar
