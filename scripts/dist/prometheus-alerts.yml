# Alert rules for the metrics of urbd-exporter. Name this file under rule_files in prometheus.yml.
# They draw on the judgement of "urbdadm health", which says what to do about each.
groups:
  - name: urbd
    rules:
      - alert: UrbdDaemonDown
        expr: urbd_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The daemon urbd on {{ $labels.instance }} does not answer."
          description: "Nothing is replicated, and I/O of its volumes waits. Run there: systemctl status urbd"

      # The job's name is yours, so a target counts as urbd's if it has had urbd_up. The second half is for a target
      # that has left the service discovery, as a pod does.
      - alert: UrbdExporterGone
        expr: |
          (up == 0 and on (job, instance) last_over_time(urbd_up[7d]))
          or on (job, instance) (last_over_time(urbd_up[1h]) unless on (job, instance) up)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "urbd-exporter on {{ $labels.instance }} does not answer."
          description: "The node may be down, and no other alert of it can fire. Run on another node: urbdadm health --all-nodes"

      - alert: UrbdSplitBrain
        expr: urbd_resource_finding{kind="split-brain"} > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} is in a split brain."
          description: "Two nodes have gone on without each other. Run there: urbdadm split-brain {{ $labels.name }}"

      - alert: UrbdResourceCritical
        expr: urbd_resource_finding{kind!="split-brain"} == 2
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} does not serve applications: {{ $labels.kind }}."
          description: "Run there: urbdadm health {{ $labels.name }}"

      - alert: UrbdOneCopyLeft
        expr: urbd_resource_good_copies == 1 and urbd_resource_copies > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reaches only one good copy of {{ $labels.name }}."
          description: "If that disk fails, data may be lost. Run there: urbdadm health {{ $labels.name }}"

      - alert: UrbdNoPromise
        expr: urbd_device_promise == 0 and urbd_device_promise_wanted == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} lacks the promise that its options ask for."
          description: "After several failures, a node may be promoted that lacks answered writes. Run there: urbdadm health {{ $labels.name }}"

      - alert: UrbdResourceNeedsAttention
        expr: urbd_resource_finding{kind!="resync",kind!="no-promise",kind!="scrub-overdue",kind!="backup-old"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} needs attention: {{ $labels.kind }}."
          description: "Run there: urbdadm health {{ $labels.name }}"

      - alert: UrbdLongResync
        expr: urbd_resource_finding{kind="resync"} > 0
        for: 12h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} has been resynchronising for 12 hours."
          description: "See what limits the speed. Run there: urbdadm health {{ $labels.name }}"

      - alert: UrbdScrubOverdue
        expr: urbd_scrub_overdue == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} has had no complete scrub for 45 days."
          description: "A disk may have gone bad unnoticed. Run there: urbdadm health {{ $labels.name }}"

      # It lasts for a day. Blocks that a scrub has left are a finding, and fire UrbdResourceNeedsAttention.
      - alert: UrbdScrubHasMended
        expr: |
          urbd_scrub_last_blocks{result=~"mended|repaired"} > 0
          and ignoring (result) time() - urbd_scrub_last_end_timestamp_seconds < 86400
        labels:
          severity: info
        annotations:
          summary: "The last scrub of {{ $labels.name }} has {{ $labels.result }} {{ $value }} blocks."
          description: "The copies are whole there again, but a disk may be going bad. Run on {{ $labels.instance }}: urbdadm health --all-nodes {{ $labels.name }}"

      # A mismatch is a finding for a day, and fires UrbdResourceNeedsAttention. A volume that is written in parts of blocks
      # always has a few without a checksum.
      - alert: UrbdChecksumsUnlearnt
        expr: urbd_device_checksums_ratio < 0.99
        for: 2d
        labels:
          severity: info
        annotations:
          summary: "A part of {{ $labels.name }}/{{ $labels.volume }} on {{ $labels.instance }} has had no checksums for two days."
          description: "Only another disk can show corruption in that part. Run there: urbdadm health {{ $labels.name }}"

      # An error of the backup is a finding, and fires UrbdResourceNeedsAttention.
      - alert: UrbdBackupOld
        expr: (time() - urbd_backup_newest_timestamp_seconds) and urbd_backup_overdue == 1
        labels:
          severity: warning
        annotations:
          summary: "The newest backup of {{ $labels.name }} is {{ $value | humanizeDuration }} old."
          description: "Run on {{ $labels.instance }}: urbdadm health --all-nodes {{ $labels.name }}"

      - alert: UrbdBackupMissing
        expr: urbd_backup_overdue == 1 unless urbd_backup_newest_timestamp_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} knows of no backup of {{ $labels.name }}."
          description: "The first backup may still be under way. Run there: urbdadm health --all-nodes {{ $labels.name }}"

      - alert: UrbdRefusedWrites
        expr: increase(urbd_device_refused_writes_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "A program on {{ $labels.instance }} writes to {{ $labels.name }}, which is Secondary there."
          description: "Those writes are refused. See who has the volume open. Run there: urbdadm health {{ $labels.name }}"
