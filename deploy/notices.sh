#!/bin/bash
# Prints the licence notices of Go and of the modules in a program. It fails if a module has none.
#
#   deploy/notices.sh PROGRAM
set -eu -o pipefail

mapfile -t modules < <(go version -m "$1" | awk '$1 == "dep" { print $2 }')
[ ${#modules[@]} -gt 0 ] || { echo "$1 lists no Go modules" >&2; exit 1; }
cd "$(dirname "$0")/.."

echo "Pillarbox contains the following software."
printf '\n==== Go ====\n\n'
# Some distributions move Go's own licence file. This module has the same text.
cat "$(go env GOROOT)/LICENSE" 2>/dev/null || cat "$(go list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE"

go list -m -f '{{.Path}} {{.Version}} {{.Dir}}' "${modules[@]}" | while read -r module version dir; do
	files=$(cd "${dir:?$module is not downloaded}" && find . -name testdata -prune -o -type f -regextype egrep \
		-iregex '.*/((un)?licen[cs]e|copying|notice|patents)[^/]*' ! -name '*.go' -printf '%P\n' | LC_ALL=C sort)
	[ -n "$files" ] || { echo "module $module has no licence file" >&2; exit 1; }
	while read -r file; do
		printf '\n==== %s %s: %s ====\n\n' "$module" "$version" "$file"
		cat "$dir/$file"
	done <<<"$files"
done
