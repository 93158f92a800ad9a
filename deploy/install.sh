#!/bin/bash
# Installs or removes Pillarbox's files below $DESTDIR$PREFIX. The Makefile runs it.
#
#   deploy/install.sh install PROGRAM [NATIVE]
#   deploy/install.sh uninstall
#
# If PROGRAM is cross-compiled, NATIVE is a build for this host, which writes the man pages.
set -eu -o pipefail
umask 022

deploy=$(dirname "$0")
prefix=${PREFIX%/}
root=${DESTDIR:-}
if ! [[ $prefix =~ ^/[A-Za-z0-9_./+-]+$ ]]; then
	echo "PREFIX must be an absolute path of letters, digits and _ . / + -" >&2
	exit 2
fi

# Only these two prefixes are system-wide. Any other one receives all files, so it needs no root.
case $prefix in
/usr | /usr/local) system=yes etc=/etc/pillarbox ;;
*) system='' etc=$prefix/etc/pillarbox ;;
esac
to=$root$prefix
# mount(8) looks for helpers only in /sbin, which is /usr/sbin on current systems.
helper=$to/sbin/mount.pillarbox
[ "$prefix" != /usr/local ] || helper=$root/sbin/mount.pillarbox

# Debian's zsh does not search site-functions below /usr.
zsh=$to/share/zsh/site-functions/_pillarbox
[ "$prefix" != /usr ] || [ ! -e /etc/debian_version ] || zsh=$to/share/zsh/vendor-completions/_pillarbox
bash=$to/share/bash-completion/completions/pillarbox
fish=$to/share/fish/vendor_completions.d/pillarbox.fish

# copy SOURCE TARGET installs a text file with the paths of this installation.
copy() {
	mkdir -p "$(dirname "$2")"
	sed -e "s|/usr/bin/pillarbox|$prefix/bin/pillarbox|g" -e "s|/usr/share/doc/pillarbox|$prefix/share/doc/pillarbox|g" \
		-e "s|/usr/share/pillarbox|$prefix/share/pillarbox|g" -e "s|/etc/pillarbox/pillarbox.toml|$etc/pillarbox.toml|g" "$1" >"$2"
}

install_man_pages() {
	pages=$(mktemp -d)
	trap 'rm -rf "$pages"' EXIT
	"$1" write-man-pages "$pages"
	for page in "$pages"/*; do
		target=$to/share/man/man${page##*.}/${page##*/}
		copy "$page" "$target"
		gzip -9nf "$target"
	done
}

install_files() {
	# A running daemon keeps the old program, and a reload never sees half of the new one.
	install -D "$1" "$to/bin/.pillarbox.new"
	mv "$to/bin/.pillarbox.new" "$to/bin/pillarbox"
	mkdir -p "$(dirname "$helper")"
	ln -sf "$prefix/bin/pillarbox" "$helper"
	for unit in "$deploy"/systemd/*.{service,timer}; do
		copy "$unit" "$to/lib/systemd/system/${unit##*/}"
	done
	install_man_pages "$2"
	copy "$deploy/completion/pillarbox.bash" "$bash"
	copy "$deploy/completion/pillarbox.zsh" "$zsh"
	copy "$deploy/completion/pillarbox.fish" "$fish"
	install -D -m 0644 -t "$to/share/pillarbox/examples" "$deploy"/examples/* "$deploy/pillarbox.toml"
	install -D -t "$to/share/pillarbox/keepalived" "$deploy/keepalived/check-mail-host"
	copy "$deploy/keepalived/keepalived.conf" "$to/share/pillarbox/keepalived/keepalived.conf"
	install -D -m 0644 -t "$to/share/doc/pillarbox" "$deploy"/../*.md
	rm -rf "$to/share/doc/pillarbox/docs" # an earlier release has other pages
	(cd "$deploy/.." && find docs -type f ! -name '*.go') | while read -r file; do
		install -D -m 0644 "$deploy/../$file" "$to/share/doc/pillarbox/$file"
	done
	(cd "$deploy" && find ansible chef monitoring puppet -type f ! -name '*.pyc') | while read -r file; do
		install -D -m 0644 "$deploy/$file" "$to/share/pillarbox/$file"
	done
	[ -e "$root$etc/pillarbox.toml" ] || copy "$deploy/pillarbox.toml" "$root$etc/pillarbox.toml"
}

remove_files() {
	rm -f "$to/bin/pillarbox" "$helper" "$bash" "$zsh" "$fish"
	rm -f "$to"/share/man/man8/{pillarbox,pillarbox-*,mount.pillarbox}.8.gz "$to/share/man/man5/pillarbox.toml.5.gz"
	rm -rf "$to/share/pillarbox" "$to/share/doc/pillarbox"
	for unit in "$deploy"/systemd/*.{service,timer}; do
		rm -f "$to/lib/systemd/system/${unit##*/}"
	done
}

# hook NAME ARGUMENT runs a script of the packages, if this installs into the running system.
hook() {
	[ -z "$system" ] || [ -n "$root" ] || sh "$deploy/package/$1.sh" "$2"
}

case ${1:-} in
install)
	install_files "$2" "${3:-$2}"
	hook postinstall configure
	;;
uninstall)
	hook preremove remove
	remove_files
	hook postremove remove
	;;
*)
	echo "usage: $0 install PROGRAM [NATIVE] | uninstall" >&2
	exit 2
	;;
esac
