#!/bin/bash
# The init process of the guest that run.sh boots.
set -eu -o pipefail
export PATH=/usr/bin HOME=/tmp PILLARBOX_TEST_BINARY=/usr/bin/pillarbox PILLARBOX_TEST_STRICT=1
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module"; done
ip link set lo up
echo guest >/proc/sys/kernel/hostname
ulimit -n 65536
mount -t tmpfs -o size=90% run /run
truncate -s 16G /run/disk
mkfs.ext4 -q -J size=16 /run/disk
mount -o loop,discard /run/disk /tmp
chmod 1777 /tmp
cd /src/test/bin

job=$(</job) selected=$(</selected)
passed=0 failed=0
# Measurements always show their output, and compatibility tests only if they fail.
record() { if [[ $job == compat ]]; then cat >/run/log; else tee /run/log; fi; }
run() { # SUITE TEST...
	for name in "${@:2}"; do
		[[ $name =~ $selected ]] || continue
		if "./$1.test" -test.v -test.timeout=20m -test.run="^Test${name/\//\$/}\$" 2>&1 | record && grep -q -e "--- PASS: Test$name " /run/log; then
			echo "ok   $1 Test$name"
			passed=$((passed + 1))
		else
			[[ $job != compat ]] || cat /run/log
			echo "FAIL $1 Test$name"
			failed=$((failed + 1))
		fi
	done
}

case $job in
compat)
	run e2e Tour
	run admin RestoreAndImagesWithoutTmpfile
	run fusefs MoveOfStalledAccount OwnerMayChmodStalledAccount CreateLosesRace DescriptorErrorsInOutage
	run fusefs StalledCallHoldsNoSharedLock RestartedChangeReportsItsError RenameDoesNotQueueBehindStalledDirectory \
		StalledAccountHoldsNoParent NewNameOfMovingDirectory FileWrittenBeforeItsCreateReturns
	run posix Link LinkAcrossAccounts Rename Flock FcntlLocks Mmap UnlinkedButOpen
	run crash Reload/single_node WorkerCrash/single_node WorkerCrashUnderLoad/single_node \
		WorkerKilledOnStalledDisk AbortedMountExitsWithFailure KilledWorkerCanExit
	[[ $(uname -r) == 5.10.* ]] || run e2e MigrateOnNFS/v3 MigrateOnNFS/v4.2
	;;
cost) run e2e Cost ;;
bench) run e2e BenchNFS/{ext4,nfs,pillarbox,cephfs} ;;
esac

if ((passed + failed == 0)); then
	echo "FAIL no test for this kernel matches TESTS=$selected"
	failed=1
fi
echo "$passed passed, $failed failed"
sleep 1 # lets the console drain
echo b >/proc/sysrq-trigger
