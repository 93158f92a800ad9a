#!/bin/bash
# Runs a job of guest.sh on each unpacked kernel, in QEMU without KVM, network or disk.
# TESTS is a regular expression that selects among the names of the job's tests.
#
#   [TESTS=REGEXP] test/kernels/run.sh compat|cost|bench KERNEL-DIR...
set -eu -o pipefail
cd "$(dirname "$0")/../.."
job=$1
shift
suites=(./test/e2e)
programs=(bash doveadm doveconf flock fsfreeze grep insmod ip mkfs.ext4 mount nft nsenter setpriv sh tc umount)
files=(/usr/sbin/dovecot /usr/lib/dovecot /etc/{mke2fs.conf,netconfig,protocols,rpc,services})
modules=(fuse loop ext4)
nfs=(nfsd nfsv3 nfsv4)
icount=0 # an instruction takes 2^icount nanoseconds
case $job in
compat)
	suites+=(./fusefs ./test/{admin,crash,posix})
	icount=1
	;;
cost)
	modules+=(bridge veth nf_tables)
	nfs=()
	;;
bench)
	modules+=(bridge veth nf_tables sch_netem ceph)
	programs+=(ceph ceph-{mds,mgr,mon,osd} monmaptool python3 "$(realpath /usr/bin/python3)")
	files+=(/usr/lib/x86_64-linux-gnu/{ceph,rados-classes} "/usr/lib/$(readlink /usr/bin/python3)"
		/usr/lib/python3/dist-packages/{ceph_*.py,rados*.so,prettytable*,wcwidth})
	;;
*)
	echo "unknown job $job; use compat, cost or bench" >&2
	exit 2
	;;
esac

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root

# The guest's root has the program, the test binaries and some programs of this host.
mkdir -p "$root"/{usr/{bin,sbin,lib,lib64},dev,etc,proc,run,sys,tmp,src/test/bin,var/lib/pillarbox-test}
ln -s -t "$root" usr/{bin,sbin,lib,lib64}
go build -ldflags=-w -o "$root/usr/bin/" ./cmd/pillarbox
go test -c -tags guest,beside -vet=off -ldflags=-w -o "$root/src/test/bin/" "${suites[@]}"
install test/kernels/guest.sh "$root/init"
cp --parents README.md docs/guides/mail-servers.md "$root/src"
echo "$job" >"$root/job"
printf '%s\n' "${TESTS:-.}" >"$root/selected"
{
	dpkg -L coreutils | grep 'bin/.'
	PATH=/usr/bin:/usr/sbin command -v "${programs[@]}"
	ls /var/cache/pillarbox-test/servers/{sbin/{rpcbind,rpc.statd},usr/sbin/{exportfs,rpc.mountd,rpc.nfsd}}
} | xargs install -t "$root/usr/bin"
tar -C / -c "${files[@]#/}" | tar -C "$root" -x
{ find "$root/usr/bin" "${files[@]}" -type f \( -executable -o -name '*.so*' \) -exec ldd {} + 2>/dev/null || true; } |
	grep -oP '\s\K/\S+(?= \(0x)' | sort -u | xargs -I{} install -D {} "$root{}"
for user in root:x:0 _rpc:x:100 dovecot:x:101 dovenull:x:102 vmail:x:5000; do
	echo "$user:${user##*:}::/:/bin/sh" >>"$root/etc/passwd"
	echo "$user:" >>"$root/etc/group"
done
echo 127.0.0.1 localhost guest >"$root/etc/hosts"

status=0
for kernel; do
	version=$(ls "$kernel/lib/modules")
	rm -rf "$root/modules" && mkdir "$root/modules"
	load=("${modules[@]}")
	[[ $version == 5.10.* ]] || load+=("${nfs[@]}")
	modprobe -d "$kernel" -S "$version" -a --show-depends "${load[@]}" | awk '$1 == "insmod" && !seen[$2]++ { print 100 + NR, $2 }' |
		while read -r order module; do xz -dcf "$module" >"$root/modules/$order.ko"; done
	(cd "$root" && find . | cpio -o -H newc --quiet) >"$work/initrd"
	echo "Linux $version"
	# The guest's clock counts instructions, so no lease expires on a slow or busy host.
	# It starts at noon, because Dovecot updates its indexes when the day changes.
	timeout --foreground 1h qemu-system-x86_64 -accel tcg -cpu Westmere -m 4G -icount "shift=$icount,sleep=off" -rtc "base=$(date -u +%F)T12:00:00,clock=vm" \
		-nodefaults -nic none -display none -serial stdio -no-reboot -kernel "$kernel/boot/vmlinuz-$version" -initrd "$work/initrd" \
		-append 'console=ttyS0 quiet panic=-1 mitigations=off norandmaps cryptomgr.notests init_on_alloc=0' </dev/null | tee "$work/log"
	grep -q '^[0-9]* passed, 0 failed' "$work/log" || { echo "FAILED: Linux $version" >&2; status=1; }
done
exit $status
