# Each alert stays quiet at first, then fires for the instance "bad" and not for "good".
rule_files: [../../../deploy/monitoring/alerts.yml]
tests:
  - name: PillarboxTargetDown
    interval: 1m
    input_series:
      - {series: 'up{job="pillarbox", instance="bad"}', values: 0x20}
      - {series: 'up{job="pillarbox", instance="good"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertname="PillarboxTargetDown", alertstate="firing"}', exp_samples: []}
      - eval_time: 3m
        expr: ALERTS{alertname="PillarboxTargetDown", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxTargetDown", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxHealthUnknown
    interval: 1m
    input_series:
      - {series: 'up{job="pillarbox", instance="bad"}', values: 1x20}
      - {series: 'pillarbox_health{job="pillarbox", instance="bad"}', values: 0x5 stale}
    promql_expr_test:
      - {eval_time: 10m, expr: 'ALERTS{alertname="PillarboxHealthUnknown", alertstate="firing"}', exp_samples: []}
      - eval_time: 12m
        expr: ALERTS{alertname="PillarboxHealthUnknown", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxHealthUnknown", alertstate="firing", severity="critical", job="pillarbox"}'}
  - name: PillarboxHealthError
    interval: 1m
    input_series:
      - {series: 'pillarbox_health{job="pillarbox", instance="bad"}', values: 0 2x20}
      - {series: 'pillarbox_health{job="pillarbox", instance="good"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertname="PillarboxHealthError", alertstate="firing"}', exp_samples: []}
      - eval_time: 3m
        expr: ALERTS{alertname="PillarboxHealthError", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxHealthError", alertstate="firing", severity="critical", job="pillarbox", instance="bad"}'}
  - name: PillarboxHealthCheck
    interval: 1m
    input_series:
      - {series: 'pillarbox_health_check{job="pillarbox", instance="bad", code="OSD_DOWN"}', values: 1x20}
      - {series: 'pillarbox_health_check{job="pillarbox", instance="good", code="OSD_DOWN"}', values: 1x5 stale}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxHealthCheck", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxHealthCheck", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxHealthCheck", alertstate="firing", severity="warning", job="pillarbox", instance="bad", code="OSD_DOWN"}'}
  - name: PillarboxMonitorDown
    interval: 1m
    input_series:
      - {series: 'pillarbox_mons{job="pillarbox", instance="bad"}', values: 3x20}
      - {series: 'pillarbox_mons_in_quorum{job="pillarbox", instance="bad"}', values: 3x5 2x15}
    promql_expr_test:
      - {eval_time: 10m, expr: 'ALERTS{alertname="PillarboxMonitorDown", alertstate="firing"}', exp_samples: []}
      - eval_time: 12m
        expr: ALERTS{alertname="PillarboxMonitorDown", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxMonitorDown", alertstate="firing", severity="warning", job="pillarbox"}'}
  - name: PillarboxOSDDown
    interval: 1m
    input_series:
      - {series: 'pillarbox_osd_up{job="pillarbox", instance="a", osd="1"}', values: 0x20}
      - {series: 'pillarbox_osd_up{job="pillarbox", instance="b", osd="1"}', values: 0x20}
      - {series: 'pillarbox_osd_up{job="pillarbox", instance="a", osd="2"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="PillarboxOSDDown", alertstate="firing"}', exp_samples: []}
      - eval_time: 6m
        expr: ALERTS{alertname="PillarboxOSDDown", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxOSDDown", alertstate="firing", severity="warning", job="pillarbox", osd="1"}'}
  - name: PillarboxDamagedData
    interval: 1m
    input_series:
      - {series: 'pillarbox_osd_chunks_bad{job="pillarbox", instance="bad"}', values: 1x20}
      - {series: 'pillarbox_osd_chunks_bad{job="pillarbox", instance="good"}', values: 1x5 0x15}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxDamagedData", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxDamagedData", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxDamagedData", alertstate="firing", severity="critical", job="pillarbox", instance="bad"}'}
  - name: PillarboxDamagedData
    interval: 1m
    input_series:
      - {series: 'pillarbox_osd_groups_inconsistent{job="pillarbox", instance="bad"}', values: 1x20}
      - {series: 'pillarbox_osd_groups_inconsistent{job="pillarbox", instance="good"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxDamagedData", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxDamagedData", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxDamagedData", alertstate="firing", severity="critical", job="pillarbox", instance="bad"}'}
  - name: PillarboxDiskNearlyFull
    interval: 1m
    input_series:
      - {series: 'pillarbox_osd_disk_bytes{job="pillarbox", instance="bad"}', values: 100x20}
      - {series: 'pillarbox_osd_disk_bytes{job="pillarbox", instance="good"}', values: 100x20}
      - {series: 'pillarbox_osd_disk_free_bytes{job="pillarbox", instance="bad"}', values: 14x20}
      - {series: 'pillarbox_osd_disk_free_bytes{job="pillarbox", instance="good"}', values: 16x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxDiskNearlyFull", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxDiskNearlyFull", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxDiskNearlyFull", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxDiskFillingUp
    interval: 5m
    input_series:
      - {series: 'pillarbox_osd_disk_free_bytes{job="pillarbox", instance="bad"}', values: 3000-1x320}
      - {series: 'pillarbox_osd_disk_free_bytes{job="pillarbox", instance="good"}', values: 9000-1x320}
    promql_expr_test:
      - {eval_time: 23h, expr: 'ALERTS{alertname="PillarboxDiskFillingUp", alertstate="firing"}', exp_samples: []}
      - eval_time: 26h
        expr: ALERTS{alertname="PillarboxDiskFillingUp", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxDiskFillingUp", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxMountErrors
    interval: 1m
    input_series:
      - {series: 'pillarbox_mount_op_failed_total{job="pillarbox", instance="bad"}', values: 0x5 1x15}
      - {series: 'pillarbox_mount_op_failed_total{job="pillarbox", instance="good"}', values: 7x20}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertname="PillarboxMountErrors", alertstate="firing"}', exp_samples: []}
      - eval_time: 8m
        expr: ALERTS{alertname="PillarboxMountErrors", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxMountErrors", alertstate="firing", severity="critical", job="pillarbox", instance="bad"}'}
  - name: PillarboxMountCrashed
    interval: 1m
    input_series:
      - {series: 'pillarbox_mount_worker_crashes_total{job="pillarbox", instance="bad"}', values: 0x5 1x15}
      - {series: 'pillarbox_mount_worker_crashes_total{job="pillarbox", instance="good"}', values: 1x20}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertname="PillarboxMountCrashed", alertstate="firing"}', exp_samples: []}
      - eval_time: 7m
        expr: ALERTS{alertname="PillarboxMountCrashed", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxMountCrashed", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxAccountsUnreachable
    interval: 1m
    input_series:
      - {series: 'pillarbox_client_groups_away{job="pillarbox", instance="bad"}', values: 0 3x20}
      - {series: 'pillarbox_client_groups_away{job="pillarbox", instance="good"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertname="PillarboxAccountsUnreachable", alertstate="firing"}', exp_samples: []}
      - eval_time: 3m
        expr: ALERTS{alertname="PillarboxAccountsUnreachable", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxAccountsUnreachable", alertstate="firing", severity="critical", job="pillarbox", instance="bad"}'}
  - name: PillarboxDiskCacheUnusable
    interval: 1m
    input_series:
      - {series: 'pillarbox_disk_cache_away{job="pillarbox", instance="bad"}', values: 1x20}
      - {series: 'pillarbox_disk_cache_away{job="pillarbox", instance="good"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxDiskCacheUnusable", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxDiskCacheUnusable", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxDiskCacheUnusable", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxPoolUnreachable
    interval: 1m
    input_series:
      - {series: 'pillarbox_pool_away{job="pillarbox", instance="bad", pool="cloud"}', values: 1x20}
      - {series: 'pillarbox_pool_away{job="pillarbox", instance="good", pool="cloud"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxPoolUnreachable", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxPoolUnreachable", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxPoolUnreachable", alertstate="firing", severity="critical", job="pillarbox", instance="bad", pool="cloud"}'}
  - name: PillarboxShippingBehind
    interval: 1m
    input_series:
      - {series: 'pillarbox_ship_behind_bytes{job="pillarbox", instance="bad"}', values: 2e9x20}
      - {series: 'pillarbox_ship_behind_bytes{job="pillarbox", instance="good"}', values: 1e6x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxShippingBehind", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxShippingBehind", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxShippingBehind", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxShippingLag
    interval: 1m
    input_series:
      - {series: 'pillarbox_ship_lag_seconds{job="pillarbox", instance="bad"}', values: 400x20}
      - {series: 'pillarbox_ship_lag_seconds{job="pillarbox", instance="bad-unknown"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'pillarbox_ship_lag_seconds{job="pillarbox", instance="good"}', values: 15x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxShippingLag", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxShippingLag", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxShippingLag", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
          - {value: 1, labels: 'ALERTS{alertname="PillarboxShippingLag", alertstate="firing", severity="warning", job="pillarbox", instance="bad-unknown"}'}
  - name: PillarboxBackupOld
    interval: 1m
    input_series:
      - {series: 'pillarbox_backup_age_seconds{job="pillarbox", instance="bad"}', values: 7200x20}
      - {series: 'pillarbox_backup_max_age_seconds{job="pillarbox", instance="bad"}', values: 3600x20}
      - {series: 'pillarbox_backup_age_seconds{job="pillarbox", instance="bad-never"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'pillarbox_backup_max_age_seconds{job="pillarbox", instance="bad-never"}', values: 3600x20}
      - {series: 'pillarbox_backup_age_seconds{job="pillarbox", instance="bad-default"}', values: 200000x20}
      - {series: 'pillarbox_backup_max_age_seconds{job="pillarbox", instance="bad-default"}', values: 0x20}
      - {series: 'pillarbox_backup_age_seconds{job="pillarbox", instance="good"}', values: 200000x20}
      - {series: 'pillarbox_backup_max_age_seconds{job="pillarbox", instance="good"}', values: 700000x20}
      - {series: 'pillarbox_backup_age_seconds{job="pillarbox", instance="good-default"}', values: 90000x20}
      - {series: 'pillarbox_backup_max_age_seconds{job="pillarbox", instance="good-default"}', values: 0x20}
      - {series: 'pillarbox_backup_age_seconds{job="pillarbox", instance="good-unused"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'pillarbox_backup_max_age_seconds{job="pillarbox", instance="good-unused"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxBackupOld", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxBackupOld", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxBackupOld", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
          - {value: 1, labels: 'ALERTS{alertname="PillarboxBackupOld", alertstate="firing", severity="warning", job="pillarbox", instance="bad-never"}'}
          - {value: 1, labels: 'ALERTS{alertname="PillarboxBackupOld", alertstate="firing", severity="warning", job="pillarbox", instance="bad-default"}'}
  - name: PillarboxBackupIncomplete
    interval: 1m
    input_series:
      - {series: 'pillarbox_backup_unreadable_chunks{job="pillarbox", instance="bad"}', values: 3x20}
      - {series: 'pillarbox_backup_unreadable_chunks{job="pillarbox", instance="good"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 9m, expr: 'ALERTS{alertname="PillarboxBackupIncomplete", alertstate="firing"}', exp_samples: []}
      - eval_time: 11m
        expr: ALERTS{alertname="PillarboxBackupIncomplete", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxBackupIncomplete", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxTieringFails
    interval: 5m
    input_series:
      - {series: 'pillarbox_tier_failures_total{job="pillarbox", instance="bad"}', values: 0+1x40}
      - {series: 'pillarbox_tier_failures_total{job="pillarbox", instance="good"}', values: 0 1x40}
    promql_expr_test:
      - {eval_time: 2h, expr: 'ALERTS{alertname="PillarboxTieringFails", alertstate="firing"}', exp_samples: []}
      - eval_time: 3h
        expr: ALERTS{alertname="PillarboxTieringFails", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxTieringFails", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
  - name: PillarboxS3Errors
    interval: 1m
    input_series:
      - {series: 'pillarbox_s3_requests_total{job="pillarbox", instance="bad", status="503"}', values: 0+1x20}
      - {series: 'pillarbox_s3_requests_total{job="pillarbox", instance="good", status="501"}', values: 0+1x20}
      - {series: 'pillarbox_s3_requests_total{job="pillarbox", instance="good", status="499"}', values: 0+1x20}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertname="PillarboxS3Errors", alertstate="firing"}', exp_samples: []}
      - eval_time: 8m
        expr: ALERTS{alertname="PillarboxS3Errors", alertstate="firing"}
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="PillarboxS3Errors", alertstate="firing", severity="warning", job="pillarbox", instance="bad"}'}
