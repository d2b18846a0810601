# Tests of prometheus-alerts.yml, for "promtool test rules". "make ecosystem" runs them.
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
