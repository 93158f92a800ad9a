#!/bin/sh
# Builds the mail server Maddy from its Go module, for `make test-full`. It installs no service. Needs root.
set -eu

dir=/var/cache/pillarbox-test/maddy
module=github.com/foxcpp/maddy@v0.8.1

mkdir -p $dir
exec 9>$dir.lock # another clone of the repository may be building it
flock 9
[ "$(cat $dir/.done 2>/dev/null)" != $module ] || exit 0
cd $dir
go mod download $module
# `go install` refuses a module that replaces dependencies.
CGO_ENABLED=0 go build -C "$(go env GOMODCACHE)/$module" -o $dir/maddy ./cmd/maddy
echo $module >.done
