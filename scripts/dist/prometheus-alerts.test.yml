# Tests of prometheus-alerts.yml, for "promtool test rules". "make long JOB=ecosystem" runs them.
rule_files:
  - prometheus-alerts.yml

tests:
  - name: an exporter is gone, and Prometheus still tries it
    interval: 1m
    input_series:
      - series: 'up{job="storage",instance="alpha"}'
        values: 1x4 0x3000
      - series: 'urbd_up{job="storage",instance="alpha"}'
        values: 1x4 stale
      - series: 'up{job="storage",instance="beta"}'
        values: 1x3005
      - series: 'urbd_up{job="storage",instance="beta"}'
        values: 1x3005
      - series: 'up{job="other",instance="alpha"}'
        values: 0x3005
    alert_rule_test:
      - {eval_time: 4m, alertname: UrbdExporterGone}
      - eval_time: 8m
        alertname: UrbdExporterGone
        exp_alerts: &gone
          - exp_labels: {severity: critical, job: storage, instance: alpha}
            exp_annotations:
              summary: "urbd-exporter on alpha does not answer."
              description: "The node may be down, and no other alert of it can fire. Run on another node: urbdadm health --all-nodes"
      - {eval_time: 48h, alertname: UrbdExporterGone, exp_alerts: *gone}
      - {eval_time: 8m, alertname: UrbdDaemonDown}

  - name: an exporter has left the service discovery
    interval: 1m
    input_series:
      - series: 'up{job="storage",instance="alpha"}'
        values: 1x4 stale
      - series: 'urbd_up{job="storage",instance="alpha"}'
        values: 1x4 stale
    alert_rule_test:
      - {eval_time: 8m, alertname: UrbdExporterGone, exp_alerts: *gone}
      - {eval_time: 70m, alertname: UrbdExporterGone}

  - name: the daemon is down, and its exporter is not
    interval: 1m
    input_series:
      - series: 'up{job="storage",instance="alpha"}'
        values: 1x10
      - series: 'urbd_up{job="storage",instance="alpha"}'
        values: 1 0x9
    alert_rule_test:
      - {eval_time: 8m, alertname: UrbdExporterGone}
      - eval_time: 8m
        alertname: UrbdDaemonDown
        exp_alerts:
          - exp_labels: {severity: critical, job: storage, instance: alpha}
            exp_annotations:
              summary: "The daemon urbd on alpha does not answer."
              description: "Nothing is replicated, and I/O of its volumes waits. Run there: systemctl status urbd"

  - name: findings
    interval: 1m
    input_series:
      - series: 'urbd_resource_finding{instance="beta",name="r0",kind="no-primary"}'
        values: 2x20
      - series: 'urbd_resource_finding{instance="beta",name="r1",kind="disk-errors"}'
        values: 1x14 stale
      - series: 'urbd_resource_finding{instance="beta",name="r2",kind="resync"}'
        values: 1x20
    alert_rule_test:
      - eval_time: 2m
        alertname: UrbdResourceCritical
        exp_alerts:
          - exp_labels: {severity: critical, instance: beta, name: r0, kind: no-primary}
            exp_annotations:
              summary: "r0 on beta does not serve applications: no-primary."
              description: "Run there: urbdadm health r0"
      - eval_time: 12m
        alertname: UrbdResourceNeedsAttention
        exp_alerts:
          - exp_labels: {severity: warning, instance: beta, name: r1, kind: disk-errors}
            exp_annotations:
              summary: "r1 on beta needs attention: disk-errors."
              description: "Run there: urbdadm health r1"

  - name: a scrub is overdue, and then leaves blocks that differ
    interval: 1m
    input_series:
      - series: 'urbd_scrub_overdue{instance="alpha",name="r0"}'
        values: 0x9 1x89 0x60
      - series: 'urbd_resource_finding{instance="alpha",name="r0",kind="scrub-overdue"}'
        values: _x10 1x89 stale
      - series: 'urbd_resource_finding{instance="alpha",name="r0",kind="blocks-differ"}'
        values: _x100 1x60
    alert_rule_test:
      - {eval_time: 30m, alertname: UrbdScrubOverdue}
      - eval_time: 80m
        alertname: UrbdScrubOverdue
        exp_alerts:
          - exp_labels: {severity: warning, instance: alpha, name: r0}
            exp_annotations:
              summary: "r0 on alpha has had no complete scrub for 45 days."
              description: "A disk may have gone bad unnoticed. Run there: urbdadm health r0"
      - {eval_time: 80m, alertname: UrbdResourceNeedsAttention}
      - {eval_time: 120m, alertname: UrbdScrubOverdue}
      - eval_time: 120m
        alertname: UrbdResourceNeedsAttention
        exp_alerts:
          - exp_labels: {severity: warning, instance: alpha, name: r0, kind: blocks-differ}
            exp_annotations:
              summary: "r0 on alpha needs attention: blocks-differ."
              description: "Run there: urbdadm health r0"

  - name: r0 learns its checksums again after a crash, and r1 does not
    interval: 4m
    input_series:
      - series: 'urbd_device_checksums_ratio{instance="alpha",name="r0",volume="0"}'
        values: 0.5x30 0.999x720
      - series: 'urbd_device_checksums_ratio{instance="alpha",name="r1",volume="0"}'
        values: 0.5x750
    alert_rule_test:
      - {eval_time: 1h, alertname: UrbdChecksumsUnlearnt}
      - eval_time: 49h
        alertname: UrbdChecksumsUnlearnt
        exp_alerts:
          - exp_labels: {severity: info, instance: alpha, name: r1, volume: "0"}
            exp_annotations:
              summary: "A part of r1/0 on alpha has had no checksums for two days."
              description: "Only another disk can show corruption in that part. Run there: urbdadm health r1"

  - name: the backup of r0 stands still for a while, and r1 never gets one
    interval: 1m
    input_series:
      - series: 'urbd_backup_newest_timestamp_seconds{instance="alpha",name="r0"}'
        values: 0+60x9 600x29 2400+60x40
      - series: 'urbd_backup_overdue{instance="alpha",name="r0"}'
        values: 0x15 1x23 0x40
      - series: 'urbd_resource_finding{instance="alpha",name="r0",kind="backup-old"}'
        values: _x16 1x23 stale
      - series: 'urbd_backup_overdue{instance="alpha",name="r1"}'
        values: 0x5 1x74
    alert_rule_test:
      - {eval_time: 12m, alertname: UrbdBackupOld}
      - eval_time: 30m
        alertname: UrbdBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, instance: alpha, name: r0}
            exp_annotations:
              summary: "The newest backup of r0 is 20m 0s old."
              description: "Run on alpha: urbdadm health --all-nodes r0"
      - {eval_time: 30m, alertname: UrbdResourceNeedsAttention}
      - {eval_time: 30m, alertname: UrbdBackupMissing}
      - {eval_time: 45m, alertname: UrbdBackupOld}
      - eval_time: 70m
        alertname: UrbdBackupMissing
        exp_alerts:
          - exp_labels: {severity: warning, instance: alpha, name: r1}
            exp_annotations:
              summary: "alpha knows of no backup of r1."
              description: "The first backup may still be under way. Run there: urbdadm health --all-nodes r1"

  - name: a scrub has repaired blocks
    interval: 1m
    input_series:
      - series: 'urbd_scrub_last_end_timestamp_seconds{instance="alpha",name="r0"}'
        values: 0x1600
      - series: 'urbd_scrub_last_blocks{instance="alpha",name="r0",result="mended"}'
        values: 7x1600
      - series: 'urbd_scrub_last_blocks{instance="alpha",name="r0",result="repaired"}'
        values: 0x1600
      - series: 'urbd_scrub_last_blocks{instance="alpha",name="r0",result="left"}'
        values: 3x1600
    alert_rule_test:
      - eval_time: 1h
        alertname: UrbdScrubHasMended
        exp_alerts:
          - exp_labels: {severity: info, instance: alpha, name: r0, result: mended}
            exp_annotations:
              summary: "The last scrub of r0 has repaired 7 blocks."
              description: "The copies are whole there again, but a disk may be going bad. Run on alpha: urbdadm health --all-nodes r0"
      - {eval_time: 25h, alertname: UrbdScrubHasMended}
