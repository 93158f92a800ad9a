#!/bin/bash
# Runs the tests that guest.sh lists on each unpacked kernel, in QEMU without KVM, network or disk.
# TESTS is a regular expression that selects among their names.
#
#   [TESTS=REGEXP] test/kernels/run.sh KERNEL-DIR...
set -eu -o pipefail
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

# The guest's root has the program, the test binaries and some programs of this host.
mkdir -p "$root"/{usr/{bin,sbin,lib,lib64},dev,etc,proc,run,sys,tmp,src/test/bin,var/lib/pillarbox-test}
ln -s -t "$root" usr/{bin,sbin,lib,lib64}
go build -ldflags=-w -o "$root/usr/bin/" ./cmd/pillarbox
go test -c -tags guest -vet=off -ldflags=-w -o "$root/src/test/bin/" ./fusefs ./test/{admin,crash,e2e,posix}
install test/kernels/guest.sh "$root/init"
cp README.md "$root/src"
printf '%s\n' "${TESTS:-.}" >"$root/selected"
{
	dpkg -L coreutils | grep 'bin/.'
	PATH=/usr/bin:/usr/sbin command -v bash doveadm doveconf flock fsfreeze grep insmod ip mkfs.ext4 mount setpriv sh umount
	ls /var/cache/pillarbox-test/servers/{sbin/{rpcbind,rpc.statd},usr/sbin/{exportfs,rpc.mountd,rpc.nfsd}}
} | xargs install -t "$root/usr/bin"
cp -a --parents /usr/lib/dovecot /etc/{mke2fs.conf,netconfig,protocols,rpc,services} "$root"
{ ldd "$root"/usr/bin/* /usr/lib/dovecot/dovecot-lda || true; } | grep -oP '\s\K/\S+(?= \(0x)' | sort -u |
	xargs -I{} install -D {} "$root{}"
printf '%s\n' root:x:0:0::/:/bin/sh _rpc:x:100:100::/:/bin/sh vmail:x:5000:5000::/:/bin/sh >"$root/etc/passwd"
echo 127.0.0.1 localhost guest >"$root/etc/hosts"

status=0
for kernel; do
	version=$(ls "$kernel/lib/modules")
	rm -rf "$root/modules" && mkdir "$root/modules"
	modules=(fuse loop ext4)
	[[ $version == 5.10.* ]] || modules+=(nfsd nfsv3 nfsv4)
	modprobe -d "$kernel" -S "$version" -a --show-depends "${modules[@]}" | awk '$1 == "insmod" && !seen[$2]++ { print 100 + NR, $2 }' |
		while read -r order module; do xz -dcf "$module" >"$root/modules/$order.ko"; done
	(cd "$root" && find . | cpio -o -H newc --quiet) >"$work/initrd"
	echo "Linux $version"
	# The guest's clock counts instructions, so no lease expires on a slow or busy host.
	timeout --foreground 1h qemu-system-x86_64 -accel tcg -cpu Westmere -m 4G -icount shift=1,sleep=off \
		-nodefaults -nic none -display none -serial stdio -no-reboot -kernel "$kernel/boot/vmlinuz-$version" -initrd "$work/initrd" \
		-append 'console=ttyS0 quiet panic=-1 mitigations=off norandmaps cryptomgr.notests init_on_alloc=0' </dev/null | tee "$work/log"
	grep -q '^[0-9]* passed, 0 failed' "$work/log" || { echo "FAILED: Linux $version" >&2; status=1; }
done
exit $status
