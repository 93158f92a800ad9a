package health

// remedies are the short forms of the entries in docs/health.md. Backquotes enclose commands.
var remedies = map[string]string{
	"BACKUP_FORKED":         "Restore any lost mail from the backup location, and back up to a new one.",
	"BACKUP_INCOMPLETE":     "Find the damaged files with `pillarbox scrub` or `pillarbox verify`. Restore them from an earlier backup before it expires, then run a backup.",
	"BACKUP_OLD":            "Read `journalctl -u pillarbox-backup` on the backup host and remove the cause. Then run `systemctl start pillarbox-backup`.",
	"BACKUP_UNKNOWN":        "Remove the cause that the detail names. If a clock was wrong, set it and run a backup.",
	"CACHE_DISABLED":        "Check the disk, permissions and other users of the cache directory. The mount retries every 30 seconds and still serves mail.",
	"CERT_ENDING":           "Check that the daemon or mount can reach the monitors and write to its directory. After expiry it must join again.",
	"CHUNKS_MISPLACED":      "No action is needed while recovery makes progress. Otherwise look for the flag `norecover` and for down or full OSDs.",
	"CHUNKS_UNFOUND":        "Start the listed OSDs. If their disks are lost, run `pillarbox scrub` to see whether mail is missing.",
	"CHUNKS_UNREPAIRED":     "Do not delete mail. Remove the cause that the detail names: start the down OSDs, or replace the failed disk. Then run `pillarbox scrub`.",
	"CLOCK_SKEW":            "Set the clock of each listed host, and check that it runs NTP.",
	"CLUSTER_UNKNOWN":       "Run `pillarbox health detail` with an admin's credentials.",
	"SITE_READ_ONLY":        "Finish the switch with `pillarbox promote`, or the restore with `pillarbox rebuild`.",
	"SITE_SUPERSEDED":       "Run `pillarbox rejoin` to deliver this site's last mail into the new primary.",
	"STANDBY_AHEAD":         "Run `pillarbox rejoin` to deliver this site's mail to the primary, or `pillarbox promote --force` to continue here.",
	"STANDBY_BEHIND":        "Check the link between the sites, and that `pillarbox replicate` is running.",
	"STANDBY_INCOMPLETE":    "Run `pillarbox scrub` on the primary, and restore or delete the damaged files.",
	"FAILOVER_NOT_READY":    "Add the missing monitor, or move the mail to a replicated pool. After a manual failover, run `pillarbox failback`.",
	"FENCED_AHEAD":          "Stop the fenced server's daemons, and run `pillarbox rescue` with its OSD directories. Then replace it as a lost server.",
	"IMAGE_FAILED":          "Unmount the device, run `pillarbox image unmap --force DEVICE`, and map the image again.",
	"KEY_MISSING":           "Restart the mount with `--key-file`. Until then, mail for encrypted accounts is deferred.",
	"LINK_DOWN":             "Check the network and the firewalls between the listed hosts.",
	"MON_DAMAGED":           "Check the disk. Join a new monitor, then remove the damaged one.",
	"MON_DOWN":              "Check the monitor's log and both of its ports, then restart or replace it.",
	"MON_FORGOT":            "Restart the monitor once with `--restored`.",
	"OSDMAP_FLAGS":          "Run `pillarbox unset FLAG` when maintenance is over.",
	"OSD_BACKFILLFULL":      "Add OSDs or delete mail. Recovery then resumes.",
	"OSD_DATABASE_REPLACED": "Check the disk with `dmesg` and `smartctl`, and replace it if it has errors. Then remove the directory that the detail names.",
	"OSD_DOWN":              "Check the OSD's process, network and disk, then restart or replace it. By default, re-replication starts after 10 minutes.",
	"OSD_FAILED":            "Check the disk with `dmesg` and `smartctl`, then restart or replace the OSD.",
	"OSD_FULL":              "Add OSDs, purge the trash or delete mail, until usage is one percentage point below the full ratio.",
	"OSD_HELD_DOWN":         "Repair the link, restart the failed OSD, or run `pillarbox failback`, as the detail says.",
	"OSD_NEARFULL":          "Add OSDs, or check the balance with `pillarbox balancer status`. Mail is still accepted.",
	"OSD_SCRUB_ERRORS":      "Check the disks and run `pillarbox scrub`. Restore the files that `pillarbox health detail` still lists from a backup. Delete and purge a damaged file only after you have checked its restored copy.",
	"OSD_SLOW":              "Check the OSD's disk, and its host's load, swapping and network. If it stays slow, run `pillarbox osd out` or replace it.",
	"PG_AVAILABILITY":       "Start the down OSDs and check the network between the hosts. An election takes only a few seconds; accounts in a group without a leader are unavailable.",
	"PG_DEGRADED":           "Avoid further restarts and start the down OSDs. If recovery stalls, look for the flags `noout` and `norecover` and for full OSDs.",
	"PG_INCONSISTENT":       "Clear the flag `norecover`, free disk space, or give the pool `meta` three replicas, as the detail says. Then run `pillarbox scrub`.",
	"PG_MISPLACED":          "No action is needed. If it persists, look for down or full OSDs.",
	"POOL_AWAY":             "Check the network, and the provider's endpoint, credentials and quota.",
	"POOL_BACKLOG":          "Resolve any other pool problems and check the upload bandwidth. Mail is still accepted.",
	"POOL_BACKLOG_FULL":     "Restore access to the provider, or restart with a larger `--backlog`. Delivery resumes as the backlog drains.",
	"POOL_BEHIND":           "Check that `pillarbox ship` is running and can reach the provider. During the initial upload, wait.",
	"POOL_DAMAGED":          "Run `pillarbox verify` to find all damaged bodies, and restore them from the provider's versions or a backup.",
	"POOL_FULL":             "Add OSDs, purge the trash or delete mail. New mail is deferred until there is space.",
	"POOL_NOT_COVERED":      "Run log shipping with `--ship-bodies on`, and keep backups until the warning ends. `pillarbox rebuild --dry-run` names the files.",
	"POOL_NOT_SHIPPED":      "Restart the store with `--pool` and `--key-file`, or with `--ship off` to run without log shipping.",
	"POOL_NO_CREDENTIALS":   "Restart the store with `--pool NAME=FILE`.",
	"POOL_NO_REDUNDANCY":    "Run `pillarbox pool set POOL size 3` for each listed pool.",
	"POOL_REFUSED":          "Make sure that the provider and any proxy accept requests of 9 MiB. Uploads are retried every ten minutes.",
	"POOL_SLOW":             "If this persists, raise the provider's rate limit, enlarge the disk cache or pause migrations.",
	"POOL_TOO_FEW_OSDS":     "Add hosts, or correct the locations that `pillarbox osd tree` shows.",
	"POOL_TOO_FEW_PGS":      "Run the command in the detail to raise the number of placement groups.",
	"POOL_VERSIONED":        "Turn the bucket's versioning off, or expire old versions and set `allow_versioning` in the pool file.",
	"SERVICE_DOWN":          "Remove the cause that the detail names. The mount retries every 5 seconds and still serves mail.",
	"SINGLE_COPY":           "Bring the other server back; it catches up by itself. Until then, do not stop the listed server, and run backups more often.",
	"HOLD_SPACE_LOW":        "Add space. Held mail is never evicted.",
	"TRASH_EVICTED":         "Add space, or shorten the retention with `pillarbox trash set`.",
	"TRASH_NOT_ERASED":      "Remove the cause. The OSD retries every six hours, and after a restart.",
	"TRASH_EXPIRY_DELAYED":  "Check the clocks. If they are correct, wait, or run `pillarbox trash purge`.",
	"VOLUME_INCONSISTENT":   "Replace the account with an imported or restored copy. If only its name is left, create it again. Then run `pillarbox scrub`.",
}

const enlargeDisk = "Enlarge the store's file system, purge the trash or delete mail."

// singleNodeRemedies replace the remedies that apply only to clusters.
var singleNodeRemedies = map[string]string{
	"CHUNKS_UNREPAIRED":     "Do not delete mail. Check the disk with `dmesg` and `smartctl`. When it works again, restart the store and run `pillarbox scrub`.",
	"MON_DAMAGED":           "Check the disk. Run `pillarbox backup` before the next restart, and restore it.",
	"OSD_DATABASE_REPLACED": "Restore the mail that `report.txt` in the named directory lists, check the disk, and then remove the directory.",
	"OSD_FAILED":            "Check the disk with `dmesg` and `smartctl`, then restart the store. If the database is damaged, restore a backup or run `pillarbox fsck --repair`. Until then, mail is deferred.",
	"OSD_FULL":              enlargeDisk,
	"OSD_NEARFULL":          enlargeDisk + " Mail is still accepted.",
	"OSD_SCRUB_ERRORS":      "Check the disk and run `pillarbox scrub`. Restore the files that are still listed from a backup. Delete and purge a damaged file only after you have checked its restored copy.",
	"PG_AVAILABILITY":       "Read the store's log, check its disk, and restart the store.",
	"POOL_BEHIND":           "Check the network, and the provider's endpoint, credentials and quota. During the initial upload, wait.",
	"POOL_FULL":             enlargeDisk + " New mail is deferred until there is space.",
	"VOLUME_INCONSISTENT":   "Stop the store and run `pillarbox fsck --repair`. Then start it and run `pillarbox scrub`.",
}

// Remedy says what to do about a health code. It returns "" for a code of a newer release.
func Remedy(code string, singleNode bool) string {
	if text, ok := singleNodeRemedies[code]; ok && singleNode {
		return text
	}
	return remedies[code]
}
