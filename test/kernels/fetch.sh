#!/bin/bash
# Unpacks the current cloud kernel of a Debian release into DIR, and installs nothing.
#
#   test/kernels/fetch.sh RELEASE DIR
set -eu -o pipefail

release=$1
dir=$(realpath -m "$2")
mkdir -p "$(dirname "$dir")"
work=$(mktemp -d "$dir.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
chmod 755 .
mkdir -p lists/partial
mirror=${MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)}
[ -n "$mirror" ] || { echo "apt knows no Debian mirror; set MIRROR to the URL of one" >&2; exit 1; }
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $release main" >sources.list
options=(-o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o Acquire::Languages=none
	-o "Dir::State::Lists=$work/lists" -o Dir::State::Status=/dev/null -o "Dir::Cache=$work" -o APT::Sandbox::User=root)
apt-get -qq "${options[@]}" --error-on=any update ||
	{ echo "cannot get Debian $release; set MIRROR to an archive that has it, or leave it out of KERNELS" >&2; exit 1; }
apt-get -qq "${options[@]}" download "$(apt-cache "${options[@]}" show linux-image-cloud-amd64 | awk '$1 == "Depends:" && !n++ { print $2 }')"
dpkg-deb -x ./*.deb files
[ -e files/lib ] || ln -s usr/lib files/lib
depmod -b files "$(ls files/lib/modules)"
mv -T files "$dir"
