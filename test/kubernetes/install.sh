#!/bin/sh
# Unpacks the programs of a Kubernetes node from conda-forge and Debian. It installs no
# service. Needs root and micromamba.
set -eu

dir=/var/cache/pillarbox-test/kubernetes
conda="kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 etcd coredns"
debian="containerd runc containernetworking-plugins"

[ "$(cat $dir/.done 2>/dev/null)" != "$conda $debian" ] || exit 0
command -v micromamba >/dev/null || { echo "install: the Kubernetes test needs micromamba in PATH" >&2; exit 1; }
rm -rf $dir
micromamba create -q -y -p $dir --override-channels -c conda-forge $conda
cd $dir
apt-get update -qq
apt-get download -qq $debian
for deb in *.deb; do
	dpkg-deb -x "$deb" .
	rm "$deb"
done
echo "$conda $debian" >.done
