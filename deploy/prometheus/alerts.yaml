# Rules for Prometheus: name this file in rule_files. All figures are explained in docs/METRICS.md.
#
# A cluster is what has the same job and namespace. critical: writes or data are in danger now. warning: they will be, or something does not work that can wait.
groups:
  - name: memory-graph-cluster
    rules:
      - alert: MemoryGraphHasNoLeader
        expr: max by (job, namespace) (memory_graph_cluster_leader_known) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node knows a leader, so nothing can be written.
          description: A majority of the voters must run and reach each other. `memory-graph cluster health` says who is missing; see docs/CLUSTER.md.
      - alert: MemoryGraphIsGone
        # It was there within the last day, and now Prometheus gets nothing from any node. One that was taken away on purpose has this silenced.
        expr: >-
          max by (job, namespace) (last_over_time(memory_graph_cluster_leader_known[1d]))
          unless max by (job, namespace) (memory_graph_cluster_leader_known)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No node tells how it is.
          description: Either all are down, or Prometheus cannot reach their metrics ports. Their logs say why they ended.
      - alert: MemoryGraphMemberSilent
        expr: max by (job, namespace, member) (memory_graph_cluster_member_silence_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.member }} has not answered the leader for {{ $value | humanizeDuration }}.
          description: The cluster goes on with the others, and may not lose many more. Start the node again, or remove it for good with `memory-graph cluster remove`.
      - alert: MemoryGraphMemberLags
        expr: max by (job, namespace, member) (memory_graph_cluster_member_lag) > 100000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.member }} is {{ $value | humanize }} changes behind.
          description: Its disk or its network does not keep up. Until it does, reads that it serves wait, and it is no help when another node fails.
      - alert: MemoryGraphStatesDiffer
        expr: >-
          max by (job, namespace) (memory_graph_cluster_quarantined) > 0
          or sum by (job, namespace) (increase(memory_graph_cluster_digest_comparisons_total{result!="equal"}[15m])) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Two members do not have the same data.
          description: The one that is wrong serves nothing until it has been given the data anew. See docs/CHECK.md.
      - alert: MemoryGraphClockIsOff
        expr: sum by (job, namespace) (increase(memory_graph_cluster_clock_alarms_total[15m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The clock of the leader is not that of the others.
          description: Times of what is written come from there. Look after NTP on all machines.
      - alert: MemoryGraphCertificateEnds
        expr: min by (job, namespace, instance) (memory_graph_peer_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The certificate of {{ $labels.instance }} for the other members ends in {{ $value | humanizeDuration }}.
          description: Without a new one the node leaves the cluster then. Replace the file; no restart is needed.
      - alert: MemoryGraphAPICertificateExpires
        expr: min by (job, namespace, instance) (memory_graph_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The API certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Clients cannot connect after that, and the node cannot restart. Replace the files; the node reloads them.

  - name: memory-graph-disk
    rules:
      - alert: MemoryGraphDiskFull
        expr: max by (job, namespace, instance) (memory_graph_disk_refusing) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full, and writes are refused.
          description: Make room, or give the node a larger disk; it goes on by itself. See docs/DISK.md.
      - alert: MemoryGraphDiskFillsUp
        expr: memory_graph_disk_free_bytes < 2 * memory_graph_disk_reserve_bytes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk left."
          description: Below the reserve writes are refused. See docs/DISK.md.
      - alert: MemoryGraphDiskIsSlow
        expr: sum by (job, namespace, instance) (increase(memory_graph_disk_slow_writes_total[15m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A write to the disk of {{ $labels.instance }} took more than five seconds.
          description: While that node leads, every change waits for its disk. `memory-graph cluster transfer-leader` hands leadership over; see docs/DISK.md.
      - alert: MemoryGraphStoreWasDamaged
        expr: max by (job, namespace, instance) (memory_graph_damaged_stores) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A store of {{ $labels.instance }} was damaged, and was moved aside.
          description: The node has got its data anew from the others. Suspect its disk; see docs/DISK.md.

  - name: memory-graph-work
    rules:
      - alert: MemoryGraphCallsFail
        expr: >-
          sum by (job, namespace) (rate(memory_graph_grpc_requests_total{status=~"Internal|Unknown|DataLoss|Unavailable|DeadlineExceeded"}[5m]))
          > 0.05 * sum by (job, namespace) (rate(memory_graph_grpc_requests_total[5m]))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than one call in twenty fails, and not by its own fault.
          description: "`memory-graph cluster health` and the logs of the nodes say why; docs/ERRORS.md what the codes mean."
      - alert: MemoryGraphPluginFails
        expr: sum by (job, namespace, plugin) (rate(memory_graph_plugin_errors_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Plugin {{ $labels.plugin }} keeps failing.
          description: What needs it is refused, unless its on_error is allow. `memory-graph plugin show {{ $labels.plugin }}` tells more.
      - alert: MemoryGraphJobFallsBehind
        expr: max by (job, namespace, name) (memory_graph_job_behind_events) > 100000
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The job {{ $labels.name }} has {{ $value | humanize }} events to go.
          description: Events are kept for it, which takes disk. `memory-graph cluster jobs` says what it waits for.

  - name: memory-graph-backups
    rules:
      - alert: MemoryGraphBackupOld
        # Of all nodes, for each tells what it knew when it led last. Without --backup-to there is no interval, and no alert.
        expr: >-
          time() - max by (job, namespace) (memory_graph_backup_last_verified_timestamp_seconds)
          > 2 * (max by (job, namespace) (memory_graph_backup_interval_seconds) > 0)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: There is no verified backup that is younger than twice the interval.
          description: >-
            The newest is {{ $value | humanizeDuration }} old. The log of the leader says why ("scheduled backup failed"), and
            `memory-graph backup list` what is there. See docs/BACKUP.md.
      - alert: MemoryGraphVaultFails
        expr: sum by (job, namespace) (rate(memory_graph_vault_errors_total[15m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The vault does not take or give back archives.
          description: Sessions stay in the graph until it does, so nothing is lost. `memory-graph archive list` and the log of the leader say why.
      - alert: MemoryGraphErasureWaits
        expr: time() - (max by (job, namespace) (memory_graph_erasure_oldest_timestamp_seconds) > 0) > 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: An erasure has waited for {{ $value | humanizeDuration }}.
          description: The law gives a month. `memory-graph erase list` says what it waits for.
