package healthcode

import "pillarbox/objstore"

// codes lists every health code. `make docs` generates docs/reference/health.md from it.
var codes = []section{
	{
		title: "Monitors",
		entries: []entry{{
			code: MonDown, severity: Warn,
			advice: "A monitor is unreachable. Check its log and both ports, then restart or " +
				"[replace](../guides/recovery.md#monitors) it. If the server's IP address has changed, run " +
				"[`host renumber`](../guides/maintenance.md#change-addresses).",
		}, {
			code: MonDamaged, severity: Err,
			advice: "A monitor's files are damaged, and it may not start again. Check the disk. Join a new monitor, then remove this " +
				"one.",
			singleNode: "Check the disk. Run a backup before the next restart or reload, and " +
				"[restore](../guides/restore.md#create-a-store-from-a-backup) it.",
		}, {
			code: MonForgot, severity: Err,
			advice: "The OSDs have a newer map than a restored monitor. Restart it once with " +
				"[`--restored`](../guides/recovery.md#monitors).",
		}, {
			code: objstore.CertEnding, severity: Warn,
			summary: "the mount's certificate is expiring and cannot be renewed",
			advice: "A certificate expires within a year, and renewal failed. Check that the process can reach the monitors and " +
				"write to its directory. Gateways and shippers only log this.",
		}, {
			code: IDsLow, severity: Warn,
			summary: "over half of a range of IDs is used",
			advice:  "IDs are never reused. Follow the detail, and [migrate](../guides/import.md) to a new store before they end.",
		}, {
			code: ClockSkew, severity: Warn,
			advice: "A host's clock is more than 2 seconds off. Check NTP. A very wrong clock prevents connections: the log says " +
				"`certificate has expired or is not yet valid`.",
		}, {
			code: OSDMapFlags, severity: Warn,
			advice: "A [maintenance flag](../guides/maintenance.md#change-the-map) is set. Run `pillarbox unset FLAG` when you are " +
				"done.",
		}},
	},
	{
		title: "OSDs",
		entries: []entry{{
			code: OSDDown, severity: Warn,
			advice: "Check the OSD's process, network and disk. [Restart](../guides/troubleshooting.md#an-osd-is-down) or [replace](../guides/recovery.md#replace-an-osd) it.",
		}, {
			code: OSDFailed, severity: Err,
			advice: "An OSD refuses requests after a disk error or [database damage](../guides/recovery.md#a-damaged-database). " +
				"Check `dmesg` and `smartctl`, then restart or [replace](../guides/recovery.md#replace-an-osd) it.",
			singleNode: "Check `dmesg` and `smartctl`, then restart the store. If the database is damaged, restore a backup or run " +
				"`pillarbox fsck --repair`.",
		}, {
			code: OSDDatabaseReplaced, severity: Warn,
			advice: "An OSD has replaced a [damaged database](../guides/recovery.md#a-damaged-database). Check its disk. On a single " +
				"node, restore what the report lists. Then remove the named directory.",
		}, {
			code: OSDSlow, severity: Warn,
			advice: "An OSD is much slower than its peers, which delays large messages by up to 2 seconds. Check `iostat -x`, " +
				"swapping and the network. If it stays slow, [replace](../guides/recovery.md#replace-an-osd) it.",
		}, {
			code: HostSuspect, severity: Warn,
			advice: "A host has stopped responding repeatedly, or its links lose packets. Other hosts lead its placement groups " +
				"until it has been [steady](../design/failover.md#suspect-hosts). Check its cable and switch port with " +
				"`ip -s link`, and look for swapping or pauses of its virtual machine.",
		}, {
			code: LinkLossy, severity: Warn,
			advice: "The link between two hosts has lost packets within the last minute, which delays mail. Run `ip -s link` on " +
				"both, and check the cables and switches between them.",
		}, {
			code: OSDNearFull, severity: Warn,
			advice:     "I/O is unaffected. [Add capacity or rebalance](../guides/troubleshooting.md#the-disk-is-full).",
			singleNode: "Enlarge the file system, purge the trash or delete mail.",
		}, {
			code: VolumeLarge, severity: Warn,
			advice: "One account or bucket takes a quarter of a disk, and more OSDs do not divide its metadata. If small bodies dominate, " +
				"find out why they are not [spread](../guides/pools.md#buckets-and-very-large-accounts). Otherwise, store new objects " +
				"in a second bucket, or use larger disks for the metadata pool.",
		}, {
			code: OSDBackfillFull, severity: Warn,
			advice: "Recovery skips the OSD. " +
				"[Add OSDs, purge the trash or delete mail](../guides/troubleshooting.md#the-disk-is-full).",
		}, {
			code: OSDFull, severity: Err,
			advice: "The OSD refuses new data. " +
				"[Add OSDs, purge the trash or delete mail](../guides/troubleshooting.md#the-disk-is-full).",
			singleNode: "Enlarge the file system, purge the trash or delete mail.",
		}, {
			code: HoldSpaceLow, severity: Warn,
			advice: "[Held mail](../guides/holds.md), which is never evicted, is filling an OSD. Add space.",
		}, {
			code: TrashEvicted, severity: Warn,
			advice: "In the last hour, mail left the trash early. `pillarbox health detail` names the accounts that lost it first, " +
				"and `pillarbox usage` shows the trash of each account. If one stands out, look for a mail loop, and shorten its " +
				"retention with `pillarbox trash set`. Otherwise [free space](../guides/troubleshooting.md#the-disk-is-full).",
		}, {
			code: TrashExpiryDelayed, severity: Warn,
			advice: "An OSD cannot confirm the age of deleted mail. Check the clocks. Then wait for one retention, or run " +
				"`pillarbox trash purge --until AGE`. Mail that is dated in the future needs a purge without `--until`.",
		}, {
			code: TrashNotErased, severity: Warn,
			advice: "An OSD could not [erase purged mail](../guides/erase.md#what-can-remain). Remove the cause that the " +
				"detail names. The OSD retries every six hours, and after a restart.",
		}, {
			code: ScrubOverdue, severity: Warn,
			advice: "A scrub began over a week ago. Unset `noscrub`, or give it more of the disk with " +
				"`pillarbox osd set-background-ratio 0.5`.",
		}, {
			code: OSDScrubErrors, severity: Err,
			advice: "Mail is lost: no OSD has a good copy. The detail lists up to 100 files per OSD. Dovecot's Maildir indexes and " +
				"caches, whose names begin with `dovecot.index`, hold no mail, so you can delete them.\n\n" +
				"1. Check disks, cables and controllers, and run `pillarbox scrub`.\n" +
				"2. [Restore](../guides/restore.md#extract-a-copy-of-an-account) each file that is still listed. Without a backup, save " +
				"its readable parts with `ddrescue`.\n" +
				"3. Check the restored copy, because a purge cannot be undone. Only then delete the damaged file and " +
				"[purge it](../guides/operations.md#set-the-trash-retention); under a hold, after `pillarbox hold release-lost`.",
		}, {
			code: ChunksUnfound, severity: Err,
			advice: "The listed OSDs are down or removed, and may have the only copy of some large messages. Start them. If their " +
				"disks are lost, run `pillarbox scrub`: it clears this code or reports the missing chunks.",
		}, {
			code: VolumeInconsistent, severity: Err,
			advice: "Scrub found errors in an account's directories or inodes. On a single node, run " +
				"[`fsck --repair`](../guides/recovery.md#fsck). In a cluster, find the account with " +
				"`find /mail -maxdepth 2 -inum NUMBER`, and replace it with an [imported](../guides/import.md) or restored copy. " +
				"If only its name is left, create the account again and restore its mail. Then run `pillarbox scrub`.",
		}, {
			code: ChunksUnrepaired, severity: Err,
			advice: "An OSD cannot read some chunks, but a good copy may exist. **Do not delete mail or erase the disk.** The detail " +
				"names the cause. Start down OSDs, upgrade old ones, free space, or " +
				"[replace](../guides/recovery.md#replace-an-osd) a cluster's failing disk. Then run `pillarbox scrub`. A chunk " +
				"that no file uses is removed an hour later, once the mount that wrote it has restarted.",
		}},
	},
	{
		title: "Placement groups and pools",
		entries: []entry{{
			code: objstore.PGAvailability, severity: Err, unconfirmed: Warn,
			summary: "this host cannot reach all of the store",
			advice: "Follow the detail. If groups have no leader, **their accounts are unavailable**: start the down OSDs. `usage`, " +
				"`quota ls`, `trash ls` and `trash restore` skip these accounts and exit with 1. If most " +
				"replicas are destroyed, see [Permanent loss of quorum](../guides/recovery.md#permanent-loss-of-quorum). The " +
				"code is a warning if it lasts only seconds.",
			singleNode: "Read the store's log, check its disk, and restart the store.",
		}, {
			code: PGLost, severity: Err,
			advice: "No OSD of the cluster has a replica of some metadata groups, so **their accounts are unavailable** and their " +
				"mail is deferred. Keep any removed disks. List the accounts with `pillarbox pg give-up --dry-run`, then " +
				"[give the groups up](../guides/recovery.md#a-group-has-lost-all-replicas) and restore the accounts.",
		}, {
			code: AccountsLost, severity: Err, unconfirmed: Warn,
			advice: "`pg give-up` has emptied some accounts. Their users cannot read mail, and deliveries are deferred. List them " +
				"with `find /mail -maxdepth 2 -perm 1000`, and " +
				"[restore or remove each](../guides/recovery.md#a-group-has-lost-all-replicas) before the mail queue expires. " +
				"The code is a brief warning while a new leader checks its accounts.",
		}, {
			code: RestoreUnfinished, severity: Warn,
			summary: "new mail may reuse the UIDs of lost mail",
			advice: "A restore keeps a removed account closed until all of it is back. If no `pillarbox restore` or `pillarbox trash restore` " +
				"is running, [repeat the command](../guides/restore.md#choose-the-path) before the mail queue expires. " +
				"If you have removed the closed directory instead, delete the account's file `.temp.pillarbox-restore.closed`. " +
				"If new mail may reuse UIDs, [fix the named cause](../guides/restore.md#uids-of-lost-mail); the mount retries by itself.",
		}, {
			code: PGDegraded, severity: Warn,
			advice: "Replicas are missing or catching up. Do not restart running OSDs, and follow `pillarbox status -w`. If it stalls, look for " +
				"`noout`, `norecover`, and down or full OSDs.",
		}, {
			code: PGMisplaced, severity: Warn,
			advice: "Groups are moving, with full redundancy. If this persists, look for down or full OSDs.",
		}, {
			code: PGInconsistent, severity: Err,
			advice: "Metadata replicas differ, and scrub could not repair them. Unset `norecover` or free space, then run " +
				"`pillarbox scrub`. With two replicas, check the mail first. Raising `meta` to size 3 makes the leader's version " +
				"win, even if it is the damaged one.",
		}, {
			code: ChunksMisplaced, severity: Warn,
			advice: "OSDs are scanning or moving chunks. If this stalls, look for `norecover`, and down or full OSDs.",
		}, {
			code: objstore.PoolFull, severity: Err,
			summary: "the store rejects new data",
			advice: "Some groups refuse writes. " +
				"[Add OSDs, purge the trash or delete mail](../guides/troubleshooting.md#the-disk-is-full).",
			singleNode: "Enlarge the file system, purge the trash or delete mail.",
		}, {
			code: PoolTooFewOSDs, severity: Warn,
			advice: "A pool has more replicas or shards than there are failure domains with its device class. Add hosts, correct the " +
				"locations in `osd tree`, or see [Two servers](../guides/two-servers.md). After " +
				"`pillarbox pool set POOL failure_domain osd`, one host can hold every copy.",
		}, {
			code: PoolTooFewPGs, severity: Warn,
			advice: "A pool cannot fill its OSDs evenly. Run `pillarbox pool set POOL pg_autoscale_mode on`.",
		}, {
			code: PoolNoRedundancy, severity: Warn,
			advice: "A pool cannot survive the failure of one OSD. On one server with two disks, " +
				"[add a third disk](../guides/cluster.md#add-a-disk), or a second server and a witness. Otherwise run " +
				"`pillarbox pool set POOL size 3`.",
		}, {
			code: OSDUnused, severity: Warn,
			advice: "Every pool requires another device class. Run `pillarbox osd crush set-device-class CLASS ID`.",
		}, {
			code: TierStalled, severity: Warn,
			advice: "Tiering needs a writable, unrestricted mount or gateway with the key and pool files. Start one; the warning " +
				"ends within 30 minutes.",
		}},
	},
	{
		title: "Two servers",
		entries: []entry{{
			code: SingleCopy, severity: Warn,
			advice: "Some mail has its only copy on the listed server. Do not stop that server, and bring the other back.",
		}, {
			code: LinkDown, severity: Warn,
			advice: "A running OSD cannot reach another at the address and port shown. Check the network and firewalls. " +
				"`pillarbox host ls` lists the ports that each server needs.",
		}, {
			code: OSDHeldDown, severity: Warn,
			advice: "The monitors keep a running OSD down, so that the other server can work alone. Repair the link, restart the " +
				"failed OSD, or run `pillarbox failback`.",
		}, {
			code: FailoverNotReady, severity: Warn,
			advice: "The cluster would not survive the loss of a server. Start or add the missing monitor or witness, or move the " +
				"mail from the listed pool to a replicated one. After a manual failover, run `pillarbox failback`.",
		}, {
			code: FencedAhead, severity: Err,
			advice: "The remaining server was out of date at a manual failover, so only the fenced server has some mail, and " +
				"`failback` refuses. Stop the fenced server's daemons, run " +
				"[`pillarbox rescue`](../guides/recovery.md#rescue-mail-from-another-copy), and replace it as a " +
				"[lost server](../guides/two-servers.md#manual-failover).",
		}},
	},
	{
		title: "Two sites",
		entries: []entry{{
			code: StandbyBehind, severity: Warn,
			advice: "The lag is unknown or above a minute. Check the link and the replicator's log. On a primary that was down, " +
				"first check whether the standby was promoted.",
		}, {
			code: StandbyIncomplete, severity: Err,
			advice: "The primary could not read some chunks, so the standby lacks them. Run `pillarbox scrub` on the primary, and " +
				"restore or delete the damaged files. Beyond 1,000 such chunks, replication stops.",
		}, {
			code: objstore.SiteReadOnly, severity: Warn,
			summary: "the cluster accepts no mail",
			advice:  "Mail is deferred on a standby, and until a switch or restore is complete. The detail names the command to run.",
		}, {
			code: StandbyAhead, severity: Err,
			advice: "The primary has lost changes that this standby has, so replication has stopped. " +
				"[Choose](../guides/standby.md#when-the-primary-loses-changes) between `pillarbox rejoin`, which delivers this " +
				"site's mail to the primary, and `pillarbox promote --force`.",
		}, {
			code: SiteSuperseded, severity: Err,
			advice: "Another cluster has replaced this one, and may lack some of its mail. If the standby was promoted, run " +
				"[`pillarbox rejoin`](../guides/standby.md#when-the-old-primary-returns). After a restore from the bucket, " +
				"follow [The old server returns](../guides/bucket.md#the-old-server-returns).",
		}},
	},
	{
		title: "Mounts",
		entries: []entry{{
			code: MountDown, severity: Warn,
			advice: "A mount that `setup` has created is not running, so its host serves no mail. On that host, read " +
				"`journalctl -u pillarbox-mount`, and run `systemctl start pillarbox-mount`. If a server no longer needs its mount, " +
				"run `systemctl disable pillarbox-mount` and `pillarbox setup` there. If the host is gone, run `pillarbox retire HOST`.",
		}, {
			code: ClusterUnknown, severity: Warn,
			summary: "only this mount was checked; add --conf DIR with an admin's credentials to check the cluster",
			advice:  "The command could check only the mount. Add `--conf DIR` with an admin's credentials.",
		}, {
			code: objstore.ServiceDown, severity: Warn,
			summary: "the mount runs without its S3 gateway, metrics or profiles",
			advice: "The mount could not start its S3 gateway, metrics or profiles, and keeps trying. Free the port, or set " +
				"`--s3 off`.",
		}, {
			code: objstore.ImageFailed, severity: Err,
			summary: "block devices of images fail every request",
			advice: "A block device has failed. Unmount it, run `pillarbox image unmap --force DEVICE`, and " +
				"[map its image again](../guides/images.md#failures).",
		}, {
			code: objstore.CacheDisabled, severity: Warn,
			summary: "the mount runs without its disk cache",
			advice:  "The disk cache is unusable. Check its disk and permissions, and that no other mount uses it.",
		}, {
			code: MailServerUnsafe, severity: Warn,
			summary: "a mail server is not prepared for an outage of the store",
			advice: "Postfix, Dovecot or Exim lacks its [outage settings or its start order](../guides/mail-servers.md), so mail " +
				"can bounce while the mount is stopped. Run `pillarbox doctor --fix` on that host. In a cluster, each host's " +
				"`pillarbox-alerts.timer` reports it to the monitors. On a single node and on a restricted host, only root sees it there.",
		}, {
			code: HomeNotAccount, severity: Warn,
			summary: "a home is not an account",
			advice: "A home named `tmp`, `new` or `cur` lies outside quotas and holds. " +
				"[Copy it into an account](../guides/planning.md#the-addresses-tmp-new-and-cur).",
		}, {
			code: objstore.KeyMissing, severity: Err,
			summary: "encrypted mail can be neither read nor delivered",
			advice: "A mount or another client lacks a master key that the store uses, so mail for encrypted accounts is deferred there. " +
				"Copy the current key file to its host. It needs no restart, unless it was started without `--key-file`.",
		}, {
			code: MailUnencrypted, severity: Warn,
			advice: "Encryption waits for a host, or accounts that are older than their rule still have unencrypted mail. The " +
				"[conversion](../guides/encryption.md#encrypt-existing-accounts) runs in the background, and then the warning ends. " +
				"If `health detail` names a host, upgrade it or give it the key file. For accounts under a hold, run `pillarbox key convert`.",
		}},
	},
	{
		title: "Alerts",
		entries: []entry{{
			code: AlertFailed, severity: Warn,
			advice: "A host cannot send [alerts](../guides/alerts.md#when-a-route-fails) to a destination. The detail has the host and " +
				"the cause. Correct that, or name a relay with `pillarbox setup --alert-relay URL`. Then run `pillarbox alerts test` " +
				"on that host.",
		}},
	},
	{
		title: "Quotas",
		entries: []entry{{
			code: QuotaNearFull, severity: Warn,
			advice: "An account or a domain has used 90 % of its [quota](../guides/operations.md#quotas). At 100 %, Postfix and Dovecot " +
				"bounce its new mail. Raise the quota with `pillarbox quota set`, or have mail deleted. If full accounts are normal " +
				"at your site, run `pillarbox quota warn domains`.",
		}},
	},
	{
		title: "Backups",
		entries: []entry{{
			code: BackupOld, severity: Warn,
			advice: "No complete backup began within the [maximum age](../guides/backup.md#watch-the-age). Check " +
				"`journalctl -u pillarbox-backup` and the timer, then start a backup. After a restore, run " +
				"`pillarbox setup --backup LOCATION --adopt`.",
		}, {
			code: BackupMissing, severity: Warn,
			advice: "`pillarbox migrate` has moved accounts into the store, and no complete backup has begun since then. Backups of " +
				"the old directory now copy only links. [Set up backups](../guides/backup.md#backups), and run one. If you " +
				"protect the store in another way, run `pillarbox backup max-age off`.",
		}, {
			code: KeyNoCopy, severity: Warn,
			advice: "Mail or backups are encrypted with a master key of which no copy is known. If the key file is lost, so are they. " +
				"Copy the file off site, and [check the copy](../guides/encryption.md#keep-a-copy) with `pillarbox key check-copy`.",
		}, {
			code: KeyCopyOld, severity: Warn,
			advice: "The key file has a master key that its checked copy lacks. A [rotation](../guides/encryption.md#rotate-the-master-key) " +
				"cannot continue until you copy the file off site again, and run `pillarbox key check-copy`.",
		}, {
			code: BackupFailed, severity: Warn,
			advice: "The last backup job has failed, or has stopped reporting for five minutes. `health detail` shows its location " +
				"and its error. Remove the cause, and start a backup. A success at another location also clears the code, unless " +
				"the failing job keeps running. If you have given backups up, run `pillarbox backup max-age off`. " +
				"`backup verify` raises the code too, if it runs on the host of the job and finds the newest backup damaged. A " +
				"job also fails if it has written its backup but cannot " +
				"[extend the Object Lock](../guides/backup.md#protect-the-bucket-with-object-lock).",
		}, {
			code: BackupForked, severity: Err,
			advice: "The store was rolled back or cloned, or a placement group has lost changes, so a backup refused its location " +
				"with exit code 7. That location may have mail that the store has lost. After `pg give-up`, first " +
				"[restore the accounts in place](../guides/recovery.md#a-group-has-lost-all-replicas), which a rescue would " +
				"prevent. Restore the location into a new directory and run " +
				"[`pillarbox rescue`](../guides/recovery.md#rescue-mail-from-another-copy). Then change the backup's `to` " +
				"setting to a new, empty location; the next backup clears this code. Keep the old location for as long as you " +
				"keep backups.\n\n" +
				"A new location needs a full upload. If the refusal offers `--accept-loss`, you can instead run one backup with " +
				"that flag after the rescue. The earlier backups then expire as usual, together with any mail that you have not " +
				"rescued. A locked hold rules this out.",
		}, {
			code: BackupIncomplete, severity: Warn,
			advice: "The last backup lacks damaged files. `health detail` names them; for external pools, run `verify`. Restore them " +
				"from an earlier backup before it expires, and run a backup. If the cause was a provider outage, only run a " +
				"backup after it.",
		}, {
			code: BackupUnverified, severity: Warn,
			advice: "Parts of the backup have not been read back for 90 days. Run `pillarbox backup`, which verifies the overdue " +
				"parts. This warning does not appear if the [download budget](../guides/backup.md#back-up-to-a-bucket) is the " +
				"cause. Each backup prints the time of the last full verification.",
		}, {
			code: BackupUnknown, severity: Warn,
			advice: "The last backup is dated in the future, or a monitor is damaged or outdated. Correct that, and run a backup.",
		}},
	},
	{
		title: "External pools and log shipping",
		intro: "The mount or shipper that uses the pool reports these codes. `pillarbox health` includes those of its own " +
			"host's mount, so monitor every mail host. Only `POOL_BEHIND`, `POOL_NOT_SHIPPED`, `POOL_NOT_COVERED` and " +
			"`POOL_UNRESTORABLE` appear in cluster health.",
		entries: []entry{{
			code: objstore.PoolAway, severity: Err,
			summary: "an external pool is unreachable",
			advice: "[Every request to the provider fails](../guides/external-pools.md#provider-outages). Check the network, " +
				"credentials and provider quota.",
		}, {
			code: objstore.PoolNoCredentials, severity: Err,
			summary: "an external pool cannot be opened",
			advice: "The mount has no file for the pool, so it cannot read the bodies there, and defers the large messages that belong there. " +
				"Restart it with `--pool NAME=FILE`. If the pool is no longer needed, [remove it](../guides/pools.md).",
		}, {
			code: PoolNotFreed, severity: Warn,
			summary: "the bodies of deleted mail stay in an external pool",
			advice: "Deletions are postponed, because another copy of the store may need the bodies. Stop all other copies, and see " +
				"[After a rollback or a clone](../guides/backup.md#after-a-rollback-or-a-clone).",
		}, {
			code: objstore.PoolDamaged, severity: Err,
			summary: "bodies in an external pool are damaged or missing",
			advice: "An external body is missing or altered. Check that the pool file names the right bucket. Undelete the objects " +
				"at the provider if you can, and run `pillarbox verify --repair POOL` on this host. That clears the code for " +
				"each body that is intact again. See [Repair a bucket](../guides/recovery.md#repair-a-bucket).\n\n" +
				"Health tracks only the first several hundred damaged bodies. If there were more, the code stays until you run " +
				"`pillarbox verify POOL` on this host again, even after you have deleted their files.",
		}, {
			code: PoolUnknown, severity: Warn,
			summary: "the external pools were not checked",
			advice: "Only mounts know the state of external pools, and this host's could not be asked. Start `pillarbox-mount`, or " +
				"correct the settings file. To check only the cluster, add `--conf /etc/pillarbox`.",
		}, {
			code: objstore.PoolNotCovered, severity: Warn,
			summary: "log shipping does not cover every file",
			advice: "A restore from shipped data would lack some files, which `restore --dry-run` names. Set `--ship-bodies on` and " +
				"wait for the copy. If this persists, start down OSDs, start or upgrade the shipper, repair or delete damaged " +
				"files, and check for `POOL_REFUSED`.",
		}, {
			code: objstore.PoolNotShipped, severity: Warn,
			summary: "log shipping is suspended",
			advice: "New mail has no off-site copy that can be restored.\n\n" +
				"On a single node, restart the store with `--pool` and `--key-file`. To run without that copy on purpose, use " +
				"`--ship off`.\n\n" +
				"In a cluster, a directory or a tier rule uses an external pool, but neither log shipping nor a standby copies " +
				"the metadata. [Set up log shipping](../guides/backup.md#ship-a-cluster).",
		}, {
			code: objstore.PoolSlow, severity: Warn,
			summary: "the provider throttles requests",
			advice:  "The provider is throttling requests. Raise its limit, enlarge the disk cache or pause migrations.",
		}, {
			code: objstore.PoolVersioned, severity: Warn,
			summary: "the provider keeps deleted objects",
			advice: "The provider [keeps old versions](../guides/external-pools.md#versioned-buckets) of deleted mail. Turn " +
				"versioning off, or expire old versions and set `allow_versioning` in the pool file. Some S3 servers return " +
				"version IDs without keeping versions. Allow `s3:GetBucketVersioning`, so that Pillarbox can tell.",
		}, {
			code: objstore.PoolRefused, severity: Warn,
			summary: "the provider rejects some bodies",
			advice: "The provider rejects some large bodies, so a restore would lack them. It and any proxy must accept 9 MiB " +
				"requests. `status` names an inode for `find -inum`.",
		}, {
			code: objstore.PoolBehind, severity: Warn, permanent: Err,
			summary: "log shipping is behind",
			advice: "A restore would lack recent changes. Shipping stops for good " +
				"[after a rollback or a clone](../guides/backup.md#after-a-rollback-or-a-clone), and in an " +
				"[emptied bucket](../guides/recovery.md#repair-a-bucket). Unless the detail names these or the first upload, check the " +
				"provider, `journalctl -u pillarbox-ship`, and that the flag `shipped` is set. A cluster warns from a lag of one minute, so " +
				"this is how its health shows a [provider outage](../guides/external-pools.md#provider-outages). " +
				"The code is an error if a cluster has lost shipped changes.",
		}, {
			code: PoolUnrestorable, severity: Err,
			advice: "`pillarbox verify` has found that the shipped data is damaged, so the store cannot be restored from its pool. " +
				"Run `pillarbox verify --repair POOL`. Log shipping then uploads the store again, and clears the code. If you " +
				"have undeleted the objects at the provider, `pillarbox verify POOL` clears it. An " +
				"[emptied bucket](../guides/recovery.md#repair-a-bucket) needs further steps.",
		}, {
			code: objstore.PoolBacklog, severity: Warn,
			summary: "the log shipping backlog is half full",
			advice:  "Unshipped data has reached half of `--backlog`. Check the provider and the bandwidth.",
		}, {
			code: objstore.PoolBacklogFull, severity: Err,
			summary: "the log shipping backlog is full",
			advice:  "Mail is deferred until the backlog drains. Restore access to the provider, or restart with a larger `--backlog`.",
		}},
	},
}
