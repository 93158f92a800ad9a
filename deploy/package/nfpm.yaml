# The deb and rpm packages. deploy/package.mk sets the variables and fills root/.
name: pillarbox
version: ${VERSION}
version_schema: none
release: ${RELEASE}
arch: ${ARCH}
platform: linux
section: mail
priority: optional
maintainer: Pillarbox developers <root@localhost>
description: |
  distributed object store for mail, mounted with FUSE
  Postfix, Dovecot, Exim, Courier and maildrop use Pillarbox as an ordinary
  Maildir tree. This package contains the mount, the monitor, the object storage
  daemon, the S3 gateway, log shipping and the administration commands.
umask: 0o022

contents:
  - { src: root/usr/bin/pillarbox, dst: /usr/bin/pillarbox }
  - { src: /usr/bin/pillarbox, dst: /usr/sbin/mount.pillarbox, type: symlink, file_info: { mode: 0o777 } }
  - { src: root/usr/lib/systemd/system/*, dst: /usr/lib/systemd/system/ }
  - { src: root/usr/share/man/man5/*, dst: /usr/share/man/man5/ }
  - { src: root/usr/share/man/man8/*, dst: /usr/share/man/man8/ }
  - { src: root/usr/share/bash-completion/completions/pillarbox, dst: /usr/share/bash-completion/completions/pillarbox }
  - { src: root/usr/share/fish/vendor_completions.d/pillarbox.fish, dst: /usr/share/fish/vendor_completions.d/pillarbox.fish }
  - { src: root/usr/share/zsh/*/_pillarbox, dst: /usr/share/zsh/vendor-completions/, packager: deb }
  - { src: root/usr/share/zsh/*/_pillarbox, dst: /usr/share/zsh/site-functions/, packager: rpm }
  - { src: root/usr/share/pillarbox, dst: /usr/share/pillarbox, type: tree }
  - { src: root/usr/share/doc/pillarbox, dst: /usr/share/doc/pillarbox, type: tree }
  - { src: root/etc/pillarbox/pillarbox.toml, dst: /etc/pillarbox/pillarbox.toml, type: config|noreplace }
  - { src: needrestart.conf, dst: /etc/needrestart/conf.d/pillarbox.conf, type: config, packager: deb }

scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh

overrides:
  deb:
    depends: ["libc6 (>= ${GLIBC})", passwd, e2fsprogs, "${RADOS}"]
    recommends: [ca-certificates]
  rpm:
    depends: ["glibc >= ${GLIBC}", shadow-utils, e2fsprogs, "${RADOS}"]
    recommends: [ca-certificates]

deb:
  compression: zstd
rpm:
  compression: zstd
