#!/bin/bash
# Writes the image's files, except the program, to ROOT. PACKAGES is the result of fetch.sh.
#
#   deploy/container/root.sh PACKAGES ROOT
set -eu -o pipefail
umask 022

here=$(dirname "$0")
packages=$1
root=$2

mkdir -p "$root"/{usr/bin,etc/ssl/certs,var/lib/pillarbox,var/cache/pillarbox,mail,run}
mkdir -m 1777 "$root/tmp"
ln -s usr/bin "$root/bin"
install "$(find "$packages" -path '*/bin/busybox' -type f)" "$root/usr/bin/busybox"
# The shell finds the other BusyBox commands without links. A stopping mount runs sync.
for command in sh sync cat chmod chown cp ls mkdir sleep test; do
	ln -s busybox "$root/usr/bin/$command"
done
install "$here/healthcheck.sh" "$root/usr/bin/pillarbox-healthcheck"
install -D -m 0644 "$here/../pillarbox.toml" "$root/etc/pillarbox/pillarbox.toml"
awk 1 "$packages"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
for package in busybox-static ca-certificates; do
	install -D -m 0644 {"$packages","$root"}"/usr/share/doc/$package/copyright"
done
printf '%s\n' root:x:0:0::/:/bin/sh pillarbox:x:7100:7100::/var/lib/pillarbox:/bin/false >"$root/etc/passwd"
printf '%s\n' root:x:0: pillarbox:x:7100: >"$root/etc/group"
