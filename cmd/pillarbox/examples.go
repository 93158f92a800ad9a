package main

// examples maps a command's full name to the command lines shown in its help.
var examples = map[string][]string{
	"pillarbox": {
		"pillarbox up --data /var/lib/pillarbox/store /mail",
		"pillarbox status /mail",
		"pillarbox help pool create",
	},
	"pillarbox up": {
		"pillarbox up --data /var/lib/pillarbox/store /mail",
		"pillarbox up --data /var/lib/pillarbox/store --key-file mail.keys --pool cloud=cloud.json /mail",
		"pillarbox up --settings /etc/pillarbox/pillarbox.toml",
	},
	"pillarbox mount": {
		"pillarbox mount --data /var/lib/pillarbox/store /mail",
		"pillarbox mount --conf /etc/pillarbox --cache-dir /var/cache/pillarbox /mail",
	},
	"pillarbox auth":   {"pillarbox auth ls", "pillarbox auth revoke client.mx7"},
	"pillarbox client": {"pillarbox client ls"},
	"pillarbox audit":  {"pillarbox audit ls --since 7d", "pillarbox audit ls --data /var/lib/pillarbox/store --last 20"},
	"pillarbox balancer": {
		"pillarbox balancer status",
		"pillarbox balancer off",
	},
	"pillarbox dashboard": {
		"pillarbox dashboard /mail",
		"pillarbox dashboard --addr 0.0.0.0:7490 --tls-cert dashboard.crt --tls-key dashboard.key /mail",
	},
	"pillarbox compression": {
		"pillarbox compression status",
		"pillarbox compression on --data /srv/pillarbox",
		"pillarbox compression convert /mail",
	},
	"pillarbox tier": {
		"pillarbox tier set /mail cold 90d",
		"pillarbox tier set /mail/example.org/alice off",
		"pillarbox tier ls /mail",
	},
	"pillarbox image": {
		"pillarbox image create /mail/images/vms/disk0 10GiB",
		"pillarbox image map /mail/images/vms/disk0",
		"pillarbox image unmap /dev/loop0",
	},
	"pillarbox trash": {
		"pillarbox trash ls --headers /mail/example.org/alice",
		"pillarbox trash restore --since 1h /mail/example.org/alice",
		"pillarbox trash set /mail 30d",
	},
	"pillarbox trash restore": {
		"pillarbox trash restore /mail/example.org/alice/Maildir/.Projects",
		"pillarbox trash restore --since 2d --until 1d --to Restored /mail/example.org/alice",
	},
	"pillarbox reload": {"pillarbox reload /mail", "pillarbox reload --binary /opt/pillarbox/new/pillarbox /mail"},
	"pillarbox umount": {"pillarbox umount /mail"},
	"pillarbox import": {
		"pillarbox import --dry-run /var/vmail /mail",
		"pillarbox import /var/vmail /mail",
		"pillarbox import --mbox maildirs /var/mail /mail/example.org",
	},
	"pillarbox quota": {"pillarbox quota get /mail/example.org/alice", "pillarbox quota ls /mail"},
	"pillarbox quota set": {
		"pillarbox quota set /mail/example.org/alice 5GiB",
		"pillarbox quota set --files 2000000 /mail/example.org 1TiB",
	},
	"pillarbox usage":          {"pillarbox usage --top 20 /mail"},
	"pillarbox s3":             {"pillarbox s3 --addr 0.0.0.0:7480 --s3-tls-cert cert.pem --s3-tls-key key.pem"},
	"pillarbox s3 user create": {"pillarbox s3 user create --data /var/lib/pillarbox/store alice"},
	"pillarbox s3 quota set":   {"pillarbox s3 quota set alice 10GiB"},
	"pillarbox s3 grant":       {"pillarbox s3 grant example.org alice read"},
	"pillarbox status": {
		"pillarbox status /mail",
		"pillarbox status --data /var/lib/pillarbox/store --format json",
		"pillarbox status --watch",
	},
	"pillarbox health": {"pillarbox health detail", "pillarbox health detail --data /var/lib/pillarbox/store"},
	"pillarbox df":     {"pillarbox df /mail"},
	"pillarbox stats":  {"pillarbox stats --interval 5s /mail"},
	"pillarbox where":  {"pillarbox where /mail/example.org/alice/Maildir/dovecot.index"},
	"pillarbox pg":     {"pillarbox pg dump"},
	"pillarbox init": {
		"pillarbox init --data /srv/mon --addr s1:7100",
		"pillarbox init --data /srv/mon --addr s1:7100 --from /var/lib/pillarbox/store --osd-addr s1:7110",
	},
	"pillarbox mon": {
		"pillarbox mon --data /srv/mon",
		"pillarbox mon --data /srv/mon --addr s2:7100 --token TOKEN",
		"pillarbox mon stat",
	},
	"pillarbox mon rm": {"pillarbox mon rm mon.b"},
	"pillarbox mon rebuild": {
		"pillarbox mon rebuild --data /srv/mon --addr s1:7100 s1.json s2.json s3.json",
		"pillarbox mon rebuild --data /srv/mon --addr s1:7100 --old-monitor /srv/mon.old osds.json",
		"pillarbox mon rebuild --data /var/lib/pillarbox/store --backup /mnt/backup --key-file mail.keys",
	},
	"pillarbox osd": {
		"pillarbox osd --data /srv/disk0 --addr s2:7110 --token TOKEN",
		"pillarbox osd --settings /etc/pillarbox/pillarbox.toml --instance disk0",
		"pillarbox osd tree",
	},
	"pillarbox osd ok-to-stop": {"pillarbox osd ok-to-stop 3 4"},
	"pillarbox osd out":        {"pillarbox osd out 3 4"},
	"pillarbox osd reweight":   {"pillarbox osd reweight 3 0.8"},
	"pillarbox osd crush move": {"pillarbox osd crush move 3 host=s2 rack=r1"},
	"pillarbox osd crush set-device-class": {
		"pillarbox osd crush set-device-class ssd 0 1 2",
	},
	"pillarbox token": {"pillarbox token create osd"},
	"pillarbox token create": {
		"pillarbox token create osd",
		"pillarbox token create mon mon.b",
		"pillarbox token create --dir /example.org client client.mx1",
	},
	"pillarbox join": {"pillarbox join --conf /etc/pillarbox TOKEN"},
	"pillarbox pool": {
		"pillarbox pool ls",
		"pillarbox pool get /example.org",
	},
	"pillarbox pool create": {
		"pillarbox pool create --failure-domain rack safe",
		"pillarbox pool create --type erasure --k 4 --m 2 archive",
		"pillarbox pool create --type s3 --config cloud.json cloud",
	},
	"pillarbox pool check": {"pillarbox pool check cloud.json"},
	"pillarbox pool set": {
		"pillarbox pool set data size 3",
		"pillarbox pool set meta class ssd",
		"pillarbox pool set /example.org archive",
	},
	"pillarbox pool migrate": {"pillarbox pool migrate /example.org archive", "pillarbox pool migrate /mail/example.org archive"},
	"pillarbox set":          {"pillarbox set noout"},
	"pillarbox unset":        {"pillarbox unset noout"},
	"pillarbox settings": {
		"pillarbox settings check /etc/pillarbox/pillarbox.toml",
	},
	"pillarbox fsck": {
		"pillarbox fsck --data /var/lib/pillarbox/store",
		"pillarbox fsck --data /var/lib/pillarbox/store --repair",
	},
	"pillarbox scrub": {
		"pillarbox scrub",
		"pillarbox scrub 0 2",
		"pillarbox scrub --status",
		"pillarbox scrub --resume 2",
		"pillarbox scrub --data /var/lib/pillarbox/store",
	},
	"pillarbox verify": {"pillarbox verify --data /var/lib/pillarbox/store --key-file mail.keys --pool cloud=cloud.json cloud", "pillarbox verify --overwritten"},
	"pillarbox ship": {
		"pillarbox set shipped",
		"pillarbox ship --data /var/lib/pillarbox-copy --key-file mail.keys --pool cloud=cloud.json",
	},
	"pillarbox backup": {
		"pillarbox backup --key-file mail.keys --to /backup --retention 30d /mail",
		"pillarbox backup --work-dir /var/lib/pillarbox-backup --key-file mail.keys --to offsite.json",
		"pillarbox backup verify --from /backup --key-file mail.keys",
		"pillarbox backup max-age 36h",
	},
	"pillarbox rebuild": {
		"pillarbox rebuild --from cloud.json --key-file mail.keys --dry-run",
		"pillarbox rebuild --from cloud.json --key-file mail.keys --data /var/lib/pillarbox/store",
		"pillarbox rebuild --from /backup --key-file mail.keys --at 2d --account example.org/alice --to /srv/alice",
	},
	"pillarbox key": {
		"pillarbox key create --key-file mail.keys",
		"pillarbox key ls --key-file mail.keys /mail",
	},
	"pillarbox key import":   {"pillarbox key import --key-file mail.keys other.keys"},
	"pillarbox key rewrap":   {"pillarbox key rewrap --key-file mail.keys /mail"},
	"pillarbox key encrypt":  {"pillarbox key encrypt /mail/example.org"},
	"pillarbox destroy-keys": {"pillarbox destroy-keys --yes /mail/example.org/alice"},
	"pillarbox cache": {
		"pillarbox cache stats /mail",
		"pillarbox cache drop /mail/example.org/alice",
	},
	"pillarbox warmup":  {"pillarbox warmup --bytes 10GiB /mail/example.org"},
	"pillarbox profile": {"pillarbox profile --seconds 30 --by account /mail"},
	"pillarbox bench": {
		"pillarbox bench --vs /var/tmp /mail",
		"pillarbox bench --rows deliver-link --workers 8 --seconds 30 /mail",
	},
	"pillarbox help":    {"pillarbox help osd crush move"},
	"pillarbox version": {"pillarbox version"},
}
