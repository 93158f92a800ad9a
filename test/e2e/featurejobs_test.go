//go:build beside

package e2e

// featureJob is a shell script for a store, and one with the usual tool for ext4.
type featureJob struct {
	name    string
	prepare string // not measured; see featurePrelude
	store   string
	ext4    string // if it differs
	cold    bool   // the mount starts again first, or the kernel drops its caches
	isNew   bool   // the last release cannot run it
}

// featurePrelude precedes each script. $M is the store or a directory on ext4, and $W is a work directory.
// $SRC/many has $N accounts of ten messages, $SRC/one one account with as many messages, and $SRC/large
// a message of 20 MB for each 100 accounts. Each function prepares its part once.
const featurePrelude = `
set -eu -o pipefail
cd "$W"
export XDG_STATE_HOME=$W/state XDG_CACHE_HOME=$W/cache RESTIC_REPOSITORY=$W/backups RESTIC_PASSWORD=x
export RCLONE_CONFIG=/dev/null RCLONE_S3_PROVIDER=Other RCLONE_S3_ENDPOINT=http://127.0.0.1:7480
export RCLONE_S3_ACCESS_KEY_ID=BENCHMARK0123456789A RCLONE_S3_SECRET_ACCESS_KEY=0123456789012345678901234567890123456789
export RCLONE_SWIFT_AUTH=$RCLONE_S3_ENDPOINT/auth/v1.0 RCLONE_SWIFT_USER=$RCLONE_S3_ACCESS_KEY_ID RCLONE_SWIFT_KEY=$RCLONE_S3_SECRET_ACCESS_KEY
unset AWS_CA_BUNDLE http_proxy
ONE=$M/one.test/user FROM="--from $W/backups --key-file $W/keys"
pillarbox() { "$PILLARBOX" "$@"; }
dove() { command=$1; shift; doveadm -c "$DOVECOT" $command -u user@one.test "$@"; }
once() { [ -e "done.$1" ] || { "$1"; touch "done.$1"; }; }
on_store() { [ -n "$PILLARBOX" ]; }
many() { [ -e "$M/many.test" ] || rsync -a "$SRC/many/" "$M"; }
one() { [ -e "$M/one.test" ] || rsync -a "$SRC/one/" "$M"; }
large() { [ -e "$M/large.test" ] || rsync -a "$SRC/large/" "$M"; }
repository() { if on_store; then mkdir backups; pillarbox key create --key-file keys; else restic -q init; fi; }
back_up() { if on_store; then pillarbox backup --to "$W/backups" --key-file keys --work-dir "$W/job"; else restic -q backup "$M"; fi; }
backups() { many; one; once repository; for _ in 1 2 3 4 5; do back_up; done; }
s3_user() { ! on_store || pillarbox s3 user create --access-key $RCLONE_S3_ACCESS_KEY_ID --secret-key-file - bench <<<$RCLONE_S3_SECRET_ACCESS_KEY; }
grant() { ! on_store || { pillarbox s3 grant many.test bench read; timeout 60 sh -c 'until rclone lsd :s3:many.test; do sleep 1; done'; }; }
image() {
	mkdir -p "$M/images/vms"
	dd if=/dev/urandom of="$M/images/vms/disk" bs=1M count=$((N / 4 + 8)) conv=fsync status=none
}
write_randomly() { # MAP UNMAP
	device=$($1 "$M/images/vms/disk")
	trap "$2 $device" EXIT
	fio --name random --filename "$device" --direct 1 --rw randwrite --bs 4k --fsync 32 --io_size $((N * 8))k
}
`

// featureJobs share a store, and run in this order.
var featureJobs = []featureJob{
	{name: "create accounts", store: `seq -f "$M/new.test/u%g/Maildir" "$N" | sed 's|.*|&/cur &/new &/tmp|' | xargs mkdir -p`},
	{name: "rsync", prepare: `rm -rf "$M/many.test"`, store: `many`},
	{name: "du", prepare: "many", store: `du -s "$M/many.test"`, cold: true},
	{name: "tar", prepare: "many", store: `tar -C "$M" -c many.test | wc -c`, cold: true},
	{name: "usage", prepare: "many", store: `pillarbox usage "$M/many.test"`, ext4: `du -s "$M"/many.test/*`, cold: true},
	{name: "dashboard", prepare: "many", ext4: `du -s "$M"/many.test/*`, store: `
		curl -fsS -c cookies --data-urlencode token@dashboard/token http://127.0.0.1:7490/login
		curl -fsS -b cookies http://127.0.0.1:7490/{,accounts} | grep -c many.test`},
	{name: "import", prepare: `mkdir "$M/import.test"`, store: `pillarbox import "$SRC/one/one.test/user" "$M/import.test/user"`,
		ext4: `rsync -a "$SRC/one/one.test/user" "$M/import.test"`},
	{name: "migrate", prepare: `mkdir old; cp -a "$SRC/many/many.test" old/moved.test`, store: `pillarbox migrate --only moved.test "$W/old" "$M"`,
		ext4: `rsync -a old/ "$M"`},
	{name: "export", prepare: "one", store: `pillarbox export "$ONE" one.zip`, ext4: `tar -C "$ONE" -czf one.tgz .`, cold: true},
	{name: "write large messages", prepare: `rm -rf "$M/large.test"`, store: `cp -r "$SRC/large/large.test" "$M"; sync "$M"/large.test/*/*`},
	{name: "read large messages", prepare: "large", store: `cat "$M"/large.test/*/* >/dev/null`, cold: true},
	{name: "Dovecot reads", prepare: "one", store: `dove fetch text all >/dev/null`, cold: true},
	{name: "Dovecot flags", prepare: "one; dove search all", store: `dove "flags add" '\Flagged' all`},
	{name: "Dovecot moves", prepare: `one; dove "mailbox create" Archive; dove search all`, store: `dove move Archive mailbox INBOX all`},
	{name: "Go library", prepare: `mkdir -p "$M/library.test/user"`, ext4: `rsync -r --fsync "$SRC"/one/*/*/Maildir/cur "$M/library.test/user"`, isNew: true,
		store: `find "$SRC/one" -type f | "$DELIVER" "$CLIENT" library.test/user/Maildir`},
	{name: "S3 upload", prepare: "once s3_user", store: `rclone copy "$SRC/one" :s3:objects`, ext4: `rclone copy "$SRC/one" "$M/objects"`},
	{name: "S3 listing of mail", prepare: `many; once s3_user; grant`,
		store: `rclone size --fast-list :s3:many.test`, ext4: `rclone size "$M/many.test"`},
	{name: "Swift upload", prepare: "once s3_user", store: `rclone copy "$SRC/one" :swift:container`, ext4: `rclone copy "$SRC/one" "$M/container"`},
	{name: "random image writes", prepare: "image", store: `write_randomly "pillarbox image map" "pillarbox image unmap"`,
		ext4: `write_randomly "losetup --find --show --direct-io=on" "losetup -d"`},
	{name: "backup", prepare: "many; one; once repository", store: "back_up"},
	{name: "backup ls PATH", prepare: "once backups", store: `pillarbox backup ls $FROM "$ONE"`, ext4: `restic find "$ONE"`},
	{name: "backup verify", prepare: "once backups", store: `pillarbox backup verify $FROM`, ext4: `restic check --read-data`},
	{name: "trash ls --headers", prepare: `once backups; find "$ONE" -path '*/cur/*' -delete`, store: `pillarbox trash ls --headers "$ONE"`,
		ext4: `grep -r -m2 -E '^(From|Subject):' "$SRC/one"`, cold: true},
	{name: "trash restore", prepare: `once backups; find "$ONE" -path '*/cur/*' -delete`,
		store: `pillarbox trash restore --dovecot-conf /dev/null "$ONE"`, ext4: `cp -a "$SRC/one/one.test/user/Maildir/cur" "$ONE/Maildir"`},
	{name: "restore an account", prepare: `once backups; rm -r "$ONE"`, store: `pillarbox restore $FROM --dovecot-conf /dev/null "$ONE"`,
		ext4: `restic restore latest --include "$ONE" --target /`},
	{name: "rollback", prepare: `once backups; find "$M/many.test" -name '*0.bench*' -delete`,
		store: `pillarbox rollback --yes --at "$(date -r done.backups --iso-8601=ns | tr , .)" $FROM --dovecot-conf /dev/null "$M/many.test"`,
		ext4:  `back_up; restic restore latest --include "$M/many.test" --target /`},
	{name: "remove accounts", prepare: "many", store: `rm -r "$M/many.test"`},
	{name: "erase", prepare: "one", store: `pillarbox erase --yes $(test ! -e keys || echo --key-file keys) "$ONE"`, ext4: `rm -r "$ONE"`},
}
