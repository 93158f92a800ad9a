# Prometheus alert rules for Pillarbox. Use one job for each store or cluster, and
# start its name with "pillarbox".
groups:
  - name: pillarbox
    rules:
      - alert: PillarboxTargetDown
        expr: up{job=~"pillarbox.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: "Check the service on that host, and the address, certificate and password in the scrape configuration."
      - alert: PillarboxHealthUnknown
        expr: count by (job) (up{job=~"pillarbox.*"}) unless count by (job) (pillarbox_health)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No monitor or mount of {{ $labels.job }} reports its health."
          description: "Run 'pillarbox status'. Start the monitors or the mount with --metrics, and scrape them."
      - alert: PillarboxHealthError
        expr: pillarbox_health == 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports HEALTH_ERR, or has no monitor quorum."
          description: "Run 'pillarbox health' for the cause and the remedy."
      - alert: PillarboxHealthCheck
        expr: pillarbox_health_check == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}."
          description: "See {{ $labels.code }} in docs/reference/health.md."
      - alert: PillarboxMonitorDown
        expr: max by (job) (pillarbox_mons - pillarbox_mons_in_quorum) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Monitors out of quorum in {{ $labels.job }}: {{ $value }}."
          description: "Run 'pillarbox status' to find them, and start them."
      - alert: PillarboxOSDDown
        expr: max by (job, osd) (pillarbox_osd_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "osd.{{ $labels.osd }} is down."
          description: "Start it, or replace its disk and remove it with 'pillarbox osd rm'."
      - alert: PillarboxDamagedData
        expr: pillarbox_osd_chunks_bad > 0 or pillarbox_osd_groups_inconsistent > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds damaged data that is not repaired."
          description: "Run 'pillarbox health', and check the disk."
      - alert: PillarboxDiskNearlyFull
        expr: pillarbox_osd_disk_free_bytes / pillarbox_osd_disk_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free."
          description: "Add disks, or purge the trash."
      - alert: PillarboxDiskFillingUp
        expr: predict_linear(pillarbox_osd_disk_free_bytes[2d], 14 * 86400) < 0 and pillarbox_osd_disk_free_bytes offset 1d
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within 14 days at its current rate."
          description: "Add disks."
      - alert: PillarboxMountErrors
        expr: rate(pillarbox_mount_op_failed_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Mail servers on {{ $labels.instance }} are getting I/O errors."
          description: "Read the mount's log, and run 'pillarbox health'."
      - alert: PillarboxMountCrashed
        expr: increase(pillarbox_mount_worker_crashes_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The mount on {{ $labels.instance }} has crashed and restarted."
          description: "The mount's log has the cause."
      - alert: PillarboxAccountsUnreachable
        expr: pillarbox_client_groups_away > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach some accounts; their mail is deferred."
          description: "Run 'pillarbox health', and check the network between this host and the OSDs."
      - alert: PillarboxDiskCacheUnusable
        expr: pillarbox_disk_cache_away > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk cache of {{ $labels.instance }} is unusable."
          description: "Check the cache directory and its disk."
      - alert: PillarboxPoolUnreachable
        expr: pillarbox_pool_away > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the external pool {{ $labels.pool }}."
          description: "Run 'pillarbox pool check' with the pool's file."
      - alert: PillarboxShippingBehind
        expr: pillarbox_ship_behind_bytes > 1e9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Log shipping on {{ $labels.instance }} is more than 1 GB behind."
          description: "Check the provider and the bandwidth to it."
      - alert: PillarboxShippingLag
        expr: pillarbox_ship_lag_seconds > 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that log shipping is more than 5 minutes behind, or that its lag is unknown."
          description: "Run 'pillarbox health detail --data DIR' on the host that ships."
      - alert: PillarboxBackupOld
        expr: >-
          pillarbox_backup_age_seconds > (pillarbox_backup_max_age_seconds > 0)
          or (2 * 86400 < pillarbox_backup_age_seconds < +Inf and pillarbox_backup_max_age_seconds == 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows of no recent complete backup."
          description: "Read 'journalctl -u pillarbox-backup' on the backup host. 'pillarbox backup max-age' sets the limit."
      - alert: PillarboxBackupIncomplete
        expr: pillarbox_backup_unreadable_chunks > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that the last backup lacks damaged mail."
          description: "Run 'pillarbox scrub', and restore the damaged files from an earlier backup before it expires."
      - alert: PillarboxTieringFails
        expr: increase(pillarbox_tier_failures_total[1h]) > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "Tiering on {{ $labels.instance }} keeps failing."
          description: "The log names the accounts and the cause."
      - alert: PillarboxS3Errors
        expr: sum by (job, instance) (rate(pillarbox_s3_requests_total{status=~"5..", status!="501"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "S3 requests to {{ $labels.instance }} are failing."
          description: "Read the gateway's log, and run 'pillarbox health'."
