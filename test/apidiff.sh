#!/bin/bash
# Fails if the exported Go API is incompatible with that of a released commit.
#
#   test/apidiff.sh APIDIFF COMMIT...
set -eu -o pipefail
cd "$(dirname "$0")/.."
apidiff=$1
shift

moved='Changed|CheckOptions|CheckProblem|CheckReport|DatabaseError|Digest|Entry|GroupHead|GroupPiece|Item|ItemRange|KeySum|PoolUse|RaftMessage|Snapshot|SnapshotPeers|Stretch'
monitor='Actor|AuditEntry|AuditResult|BackupPolicy|BackupRun|BackupStatus|Changed|ClientInfo|ClientKind|Conversion|Credential|CredentialState|HealthCheck|LatencyReport|OSDStatus|PoolUsage|PoolUse|Program|Report|S3Index|S3Key|S3User|ScrubReport|ShippingStatus|SiteStatus|SpaceReport|Status|TokenInfo|TrashReport'
gateway='EncryptionReporter|Error|Excluder|File|Namespace|Tree|User|Users'

# Reports that break no program.
accepted=(
	# Generated gRPC interfaces may gain methods.
	'- \./(osd/osdrpc/osdv1|mon/monrpc/monv1)\.[A-Za-z]+(Client|Server)\.[A-Za-z]+: added'
	# The constant names the newest format.
	'- \./objstore\.MapFormat: value changed from [0-9]+ to [0-9]+'
	# Since 5f49252, four types are aliases of types in other packages.
	'- \./osd\.(Differing|Pushed|Scrubbed|Subscription): changed from [A-Za-z]+ to pillarbox/osd/(scrub|coherence)\.[A-Za-z]+'
	# These are aliases of types in internal packages. osd/aliases_test.go checks their fields and methods.
	"- \./osd\.($moved): changed from \1 to pillarbox/osd/internal/[a-z]+\.\1"
	# The uses of all these aliases are reported as well, with the same type on both sides.
	"- \./osd(/osdrpc)?\.[^ ]+: changed from (.*(Differing|Scrubbed|Subscription|$moved).*) to \2"
	# The same for the monitor, whose check is mon/aliases_test.go.
	"- \./[^ ]+: changed from (\[\]|\*|map\[int\])?(pillarbox/mon\.)?($monitor) to (\[\]|\*|map\[int\])?pillarbox/mon/internal/[a-z0-9]+\.\3"
	"- \./[^ ]+: changed from (.*($monitor).*) to \1"
	# These internal packages have moved. Programs could not name their types.
	'- \./[^ ]+: changed from (.*pillarbox/internal)(/objstore|/osd)?(/(activity|blocklist|bookmark|prefetch|siteapi)\..*) to \1/core\3'
	# Programs name one of them through the alias ship.Bookmark, which has followed it.
	'- \./objstore/ship\.Bookmarks\.(Load|Save): changed from (.*Bookmark.*) to \2'
	# The gateway's types are aliases too. Their check is objstore/s3/aliases_test.go.
	"- \./objstore/s3(\.Options)?\.($gateway): changed from \2 to pillarbox/objstore/s3/internal/objects\.\2"
	# Programs could not name this type, and it has the same fields.
	'- \./objstore/s3\.BucketInfo\.Bound: changed from \*binding to \*pillarbox/objstore/s3/internal/objects\.Binding'
	"- \./objstore/s3\.[^ ]+: changed from (.*($gateway).*) to \1"
)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# write saves the API of the module in a directory.
write() {
	(cd "$1" && "$apidiff" -m -w "$2" pillarbox)
}

write . "$work/now"
status=0
for commit; do
	released=$PWD/.cache/release/$commit/api
	if [ ! -e "$released" ]; then
		mkdir -p "$work/$commit" "$(dirname "$released")"
		git archive "$commit" | tar -x -C "$work/$commit"
		write "$work/$commit" "$released.new"
		mv "$released.new" "$released"
	fi
	"$apidiff" -m -incompatible "$released" "$work/now" >"$work/changes" 2>"$work/log" || { cat "$work/log" >&2; exit 1; }
	if grep -Evx -f <(printf '%s\n' "${accepted[@]}") "$work/changes"; then
		echo "apidiff: the changes above break programs written for $commit" >&2
		status=1
	else
		echo "apidiff: compatible with $commit"
	fi
done
exit $status
