#!/bin/bash
# Unpacks the packages that the image needs into DIR. It uses this host's apt sources,
# but installs nothing and leaves the host's package lists alone.
#
#   deploy/container/fetch.sh ARCH DIR
set -eu -o pipefail

arch=$1
dir=$(realpath -m "$2")
mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
mkdir -p lists/partial
apt=(apt-get -qq -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o Acquire::Languages=none
	-o "Dir::State::Lists=$work/lists" -o Dir::State::Status=/dev/null -o "Dir::Cache=$work")
chmod 755 .
"${apt[@]}" update
"${apt[@]}" download busybox-static ca-certificates
for deb in *.deb; do
	dpkg-deb -x "$deb" files
done
mv -T files "$dir"
