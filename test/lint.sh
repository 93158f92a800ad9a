#!/bin/bash
# Checks the format of all Go files, and runs golangci-lint. In the files of a commit, also after
# they have moved, only the checks of go vet count.
#
#   test/lint.sh LINTER COMMIT
set -eu -o pipefail
cd "$(dirname "$0")/.."
linter=$1 base=$2
moves=508d2437 # files that moved before this commit are linted

unformatted=$(git ls-files --cached --others --exclude-standard '*.go' | xargs gofmt -l)
[ -z "$unformatted" ] || { echo "not formatted with gofmt:" $unformatted >&2; exit 1; }

git cat-file -e "$base^{commit}" || { echo "lint: commit $base is missing; run: git fetch --unshallow" >&2; exit 1; }
# Renames are followed one commit at a time, because a file may have changed much since the base.
old_files() {
	awk -F '\t' 'NR == FNR { old[$0]; print; next } $2 in old { old[$3]; print $3 }' <(git ls-tree -r --name-only "$base" | grep '\.go$') \
		<(git log --reverse --format= --name-status --find-renames=80% --diff-filter=R "$moves..HEAD" -- '*.go')
}

config=$(mktemp --suffix .yml)
trap 'rm -f "$config"' EXIT
cat .golangci.yml - >"$config" <<END
  exclusions:
    rules:
      - path: '^($(old_files | sed 's/\./\\./g' | paste -sd '|'))$'
        linters: [errcheck, ineffassign, staticcheck, unused]
END
"$linter" run --config "$config" ./...

# A few small packages have other files for the simulator. The tag would compile the whole tree again.
git grep -l --untracked '^//go:build sim$' -- '*.go' | sed 's|^|./|' | xargs dirname | xargs "$linter" run --config "$config" --build-tags sim
