#!/bin/sh
# Unpacks the S3 servers MinIO and Garage from conda-forge, for `make test-full`. It installs
# no service. Needs root and micromamba.
set -eu

dir=/var/cache/pillarbox-test/s3
packages="minio-server=2025 garage=2"

mkdir -p "$(dirname $dir)"
exec 9>$dir.lock # another clone of the repository may be installing them
flock 9
[ "$(cat $dir/.done 2>/dev/null)" != "$packages" ] || exit 0
command -v micromamba >/dev/null || { echo "install: the tests with MinIO and Garage need micromamba in PATH" >&2; exit 1; }
rm -rf $dir
micromamba create -q -y -p $dir --override-channels -c conda-forge $packages
echo "$packages" >$dir/.done
