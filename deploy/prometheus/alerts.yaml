# Prometheus rules; add this file to rule_files. docs/reference/metrics.md describes the metrics, and each alert links to the runbook.
#
# The labels job and namespace identify a cluster. critical: writes or data are at risk now. warning: it can wait for working hours.
groups:
  - name: memory-graph-cluster
    rules:
      - alert: MemoryGraphHasNoLeader
        expr: max by (job, namespace) (memory_graph_cluster_leader_known) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The cluster has no leader and accepts no writes.
          description: A majority of the voters must be running and able to reach each other. `memory-graph cluster health` names the missing ones.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#no-leader-or-lost-quorum
      - alert: MemoryGraphIsGone
        # The cluster was scraped within the last day. Silence this alert when you remove one on purpose.
        expr: >-
          max by (job, namespace) (last_over_time(memory_graph_cluster_leader_known[1d]))
          unless max by (job, namespace) (memory_graph_cluster_leader_known)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Prometheus gets no metrics from any node.
          description: Either all nodes are down, or their metrics ports are unreachable.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#all-nodes-are-down
      - alert: MemoryGraphMemberSilent
        expr: max by (job, namespace, member) (memory_graph_cluster_member_silence_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.member }} has not answered the leader for {{ $value | humanizeDuration }}.
          description: The cluster tolerates fewer failures now. Start the node again, or replace it.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-member-is-down-or-lags
      - alert: MemoryGraphNodeCannotServe
        # A cluster without a leader has an alert of its own, and so has a full disk.
        expr: >-
          min by (job, namespace, instance) (memory_graph_health_check{check=~"read|leader"}) == 0
          and on (job, namespace) max by (job, namespace) (memory_graph_cluster_leader_known) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot read or write, although the cluster has a leader."
          description: It cannot reach the leader, or has not caught up. `memory-graph cluster health` gives the cause.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-health-check-fails
      - alert: MemoryGraphIndexNotReady
        expr: min by (job, namespace, instance) (memory_graph_health_check{check="indexes"}) == 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not built its indexes."
          description: Search, recall or usage queries fail on this node. `memory-graph cluster health` shows the progress.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-health-check-fails
      - alert: MemoryGraphJobNotConfigured
        expr: min by (job, namespace, instance) (memory_graph_health_check{check="jobs"}) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lacks the settings of a job that another voter has."
          description: The job stops or changes while this node is the leader. `memory-graph cluster health` names the setting.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-health-check-fails
      - alert: MemoryGraphJoinReachesOtherCluster
        expr: min by (job, namespace, instance) (memory_graph_health_check{check="join"}) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} finds another cluster at one of its --join addresses."
          description: Clients may be writing to two separate clusters. `memory-graph cluster health` gives the details.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-health-check-fails
      - alert: MemoryGraphVotersMissing
        # Only the leader's view counts: a removed node that still runs has an old one.
        expr: >-
          max by (job, namespace) (
          (memory_graph_cluster_intended_voters - ignoring (role) memory_graph_cluster_members{role="voter"})
          and memory_graph_cluster_leads == 1) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The cluster lacks {{ $value }} of its intended voters.
          description: It tolerates fewer failures. Start or replace the nodes, or accept the size with `memory-graph cluster expect`.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-member-is-down-or-lags
      - alert: MemoryGraphMemberLags
        expr: max by (job, namespace, member) (memory_graph_cluster_member_lag) > 100000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.member }} is {{ $value | humanize }} log entries behind.
          description: Its disk or network is too slow. Its reads wait, and it cannot take over if another node fails.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-member-is-down-or-lags
      - alert: MemoryGraphStatesDiffer
        expr: >-
          max by (job, namespace) (memory_graph_cluster_quarantined) > 0
          or sum by (job, namespace) (increase(memory_graph_cluster_digest_comparisons_total{result!="equal"}[15m])) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Members do not have the same data.
          description: A member that differs from the majority is quarantined until it is replaced.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#corruption-and-quarantine
      - alert: MemoryGraphClockIsOff
        expr: sum by (job, namespace) (increase(memory_graph_cluster_clock_alarms_total[15m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader's clock differs from those of the other voters.
          description: Timestamps come from the leader's clock. Check NTP on all machines.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#clock-skew
      - alert: MemoryGraphCertificateEnds
        expr: min by (job, namespace, instance) (memory_graph_peer_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The peer certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: The node cannot reach the other members after that. Replace the files; the node reloads them.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#certificates
      - alert: MemoryGraphAPICertificateExpires
        expr: min by (job, namespace, instance) (memory_graph_tls_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The API certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.
          description: Clients cannot connect after that, and the node cannot restart. Replace the files; the node reloads them.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#certificates
      - alert: MemoryGraphCertificateExpired
        expr: >-
          min by (job, namespace, instance, certificate) (
          label_replace(memory_graph_tls_certificate_expiry_timestamp_seconds, "certificate", "API", "", "")
          or label_replace(memory_graph_peer_certificate_expiry_timestamp_seconds, "certificate", "peer", "", "")) < time()
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} has expired.
          description: New connections fail, and the node cannot restart. Replace the files; the node reloads them.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#certificates

  - name: memory-graph-disk
    rules:
      - alert: MemoryGraphDiskFull
        expr: max by (job, namespace, instance) (memory_graph_disk_refusing) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full, and the node refuses writes that it cannot forward.
          description: Free some space or grow the disk. The node resumes by itself.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#full-disk
      - alert: MemoryGraphDiskFillsUp
        expr: memory_graph_disk_free_bytes < 2 * memory_graph_disk_reserve_bytes
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left."
          description: That is less than twice the reserve, below which the node refuses writes.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#full-disk
      - alert: MemoryGraphDiskIsSlow
        expr: sum by (job, namespace, instance) (increase(memory_graph_disk_slow_writes_total[15m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A write to the disk of {{ $labels.instance }} took more than five seconds.
          description: While that node is the leader, every write waits for its disk.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#slow-disk
      - alert: MemoryGraphStoreIsCorrupt
        expr: max by (job, namespace, instance) (memory_graph_store_corrupt) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The store of {{ $labels.instance }} is corrupt and has not been replaced yet.
          description: The node needs an intact copy from a peer, or a backup.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#corruption-and-quarantine
      - alert: MemoryGraphStoreWasRefilled
        # The second term covers a refill that ended before the first scrape of the process.
        expr: >-
          max by (job, namespace, instance) (increase(memory_graph_store_refills_total[6h]) > 0
          or (memory_graph_store_refills_total > 0 unless memory_graph_store_refills_total offset 6h))
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The store of {{ $labels.instance }} was corrupt and has been refilled from a peer.
          description: No data was lost. Check its disk.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#corruption-and-quarantine
      - alert: MemoryGraphStoreWasDamaged
        expr: max by (job, namespace, instance) (memory_graph_damaged_stores) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A store of {{ $labels.instance }} was corrupt and has been moved aside.
          description: The node has rebuilt its data. Check its disk.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#corruption-and-quarantine

  - name: memory-graph-work
    rules:
      - alert: MemoryGraphCallsFail
        expr: >-
          sum by (job, namespace) (rate(memory_graph_grpc_requests_total{status=~"Internal|Unknown|DataLoss|Unavailable|DeadlineExceeded"}[5m]))
          > 0.05 * sum by (job, namespace) (rate(memory_graph_grpc_requests_total[5m]))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: More than 5 % of the calls fail through no fault of the caller.
          description: "`memory-graph cluster health` and the logs of the nodes give the cause."
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#calls-fail
      - record: job_namespace_tenant_reason:memory_graph_recording_refusals:increase10m
        # A series begins with its first refusal, which increase() does not see. The second term covers that.
        expr: >-
          sum by (job, namespace, tenant, reason) (increase(memory_graph_recording_refusals_total[10m]) > 0
          or (memory_graph_recording_refusals_total > 0 unless memory_graph_recording_refusals_total offset 10m))
      - alert: MemoryGraphRecordingIsRefused
        # These last until someone acts. The wait is longer than the window, so that one refusal pages nobody.
        expr: >-
          job_namespace_tenant_reason:memory_graph_recording_refusals:increase10m{reason=~"KEY_.*|ROLE_REQUIRED|TENANT_(DENIED|SUSPENDED)|QUOTA_STORED_BYTES|PLUGIN_(ABSENT|SUSPENDED|FAILED)|DISK_RESERVE"}
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Recordings{{ with $labels.tenant }} of the tenant {{ . }}{{ end }} are refused with {{ $labels.reason }}.
          description: The calls are not stored. `memory-graph senders --tenant NAME` gives the remedy.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#recording-is-refused
      - alert: MemoryGraphRecordingsMayBeLost
        # The other reasons: a retry may succeed, or a caller without a key can cause them. A plugin's veto and an invalid
        # request concern single calls.
        expr: >-
          job_namespace_tenant_reason:memory_graph_recording_refusals:increase10m{reason!~"KEY_.*|ROLE_REQUIRED|TENANT_(DENIED|SUSPENDED)|QUOTA_STORED_BYTES|PLUGIN_.*|DISK_RESERVE|INVALID_ARGUMENT"}
        for: 25m
        labels: { severity: warning }
        annotations:
          summary: Recordings{{ with $labels.tenant }} of the tenant {{ . }}{{ end }} keep being refused with {{ $labels.reason }}.
          description: A sender that does not retry, or whose settings are wrong, loses its calls.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#recording-is-refused
      - alert: MemoryGraphKeyExpires
        expr: min by (job, namespace, tenant, key) (memory_graph_key_expiry_timestamp_seconds) - time() < 7 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The key {{ $labels.key }} of the tenant {{ $labels.tenant }} is in use, and expires in {{ $value | humanizeDuration }}.
          description: Its calls are refused after that. Give the application a new key, then revoke this one.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#application-keys
      - alert: MemoryGraphPluginIsNotRunning
        expr: min by (job, namespace, instance) (memory_graph_health_check{check="plugins"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot run an enabled plugin, and refuses the calls that need it."
          description: "`memory-graph cluster health` names the plugin."
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails
      - alert: MemoryGraphPluginFails
        expr: sum by (job, namespace, plugin) (rate(memory_graph_plugin_errors_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Plugin {{ $labels.plugin }} keeps failing.
          description: Calls that need it are refused, unless its on_error is allow. See `memory-graph plugin show {{ $labels.plugin }}`.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails
      - alert: MemoryGraphJobFails
        # The code is not a label of the alert, so that a changing code does not restart the wait.
        expr: max by (job, namespace, name) (memory_graph_job_consecutive_failures) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: >-
            Job {{ $labels.name }} keeps failing
            {{- range printf "topk(1, memory_graph_job_consecutive_failures{job=%q,namespace=%q,name=%q})" $labels.job $labels.namespace $labels.name | query }}
            on {{ .Labels.instance }}: {{ .Labels.code }}{{ end }}.
          description: It retries by itself. See `memory-graph cluster jobs`, and the node's log.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails
      - alert: MemoryGraphJobFallsBehind
        expr: max by (job, namespace, name) (memory_graph_job_behind_events) > 100000
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Job {{ $labels.name }} has a backlog of {{ $value | humanize }} events.
          description: Its events are retained, which takes disk space. `memory-graph cluster jobs` shows the cause.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails

  - name: memory-graph-backups
    rules:
      - alert: MemoryGraphBackupOld
        # Each node reports what it knew when it last led. Without --backup-to there is no interval, and no alert.
        expr: >-
          time() - max by (job, namespace) (memory_graph_backup_last_verified_timestamp_seconds)
          > 2 * (max by (job, namespace) (memory_graph_backup_interval_seconds) > 0)
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: The newest verified backup is older than twice the backup interval.
          description: Its age is {{ $value | humanizeDuration }}. The leader logs the cause as "scheduled backup failed".
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#stale-backup
      - alert: MemoryGraphVaultFails
        expr: sum by (job, namespace) (rate(memory_graph_vault_errors_total[15m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Requests to the vault keep failing.
          description: Sessions stay in the graph meanwhile, so nothing is lost. `memory-graph archive list` and the leader's log give the cause.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails
      - alert: MemoryGraphRetentionFails
        # A blocked sweep is retried every ten minutes. The wait is longer than the window, so one failure does not fire.
        expr: sum by (job, namespace) (increase(memory_graph_job_failures_total{name="retention"}[30m])) > 0
        for: 45m
        labels: { severity: warning }
        annotations:
          summary: Retention cannot delete expired sessions.
          description: After a restore, archive-deletion is paused. `memory-graph cluster jobs` and the leader's log give the cause.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#retention-fails-or-is-paused
      - alert: MemoryGraphRetentionPaused
        # The window keeps the restart of a single node from restarting the wait.
        expr: max by (job, namespace) (last_over_time(memory_graph_retention_paused_policies[15m])) > 0
        for: 24h
        labels: { severity: warning }
        annotations:
          summary: Retention has been paused for a day, although a policy deletes sessions.
          description: Expired sessions are kept. Check `memory-graph archive due`, then run `memory-graph cluster jobs resume retention`.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#retention-fails-or-is-paused
      - alert: MemoryGraphScoreRuleStalls
        expr: >-
          max by (job, namespace, tenant, rule) (memory_graph_score_rule_failing) > 0
          or time() - (max by (job, namespace, tenant, rule) (memory_graph_score_rule_oldest_timestamp_seconds) > 0) > 3600
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: The score rule {{ $labels.rule }} of the tenant {{ $labels.tenant }} fails, or is an hour behind.
          description: Traces that wait for a week get no score. `memory-graph score rules` shows the cause.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails
      - alert: MemoryGraphErasureWaits
        expr: time() - (max by (job, namespace) (memory_graph_erasure_oldest_timestamp_seconds) > 0) > 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: An erasure has been open for {{ $value | humanizeDuration }}.
          description: The GDPR allows one month. `memory-graph erase list` shows what blocks it.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#an-erasure-request
      - alert: MemoryGraphErasureIncomplete
        expr: max by (job, namespace) (memory_graph_erasures_incomplete) > 0
        for: 24h
        labels: { severity: warning }
        annotations:
          summary: An erasure has listed records that nobody has decided for a day.
          description: They may hold the subject's words. `memory-graph erase list` shows the erasure, and `erase finish` completes it.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#an-erasure-request

  # The objective: 99.9 % of the calls in 30 days end without a server failure. A burn rate of 1 spends the error budget in
  # exactly 30 days. Each alert needs a long window and a short one, so that it clears soon after the failures stop.
  - name: memory-graph-availability
    rules:
      - record: job_namespace:memory_graph_grpc_requests:rate5m
        expr: sum by (job, namespace) (rate(memory_graph_grpc_requests_total[5m]))
      - record: job_namespace:memory_graph_grpc_server_failures:rate5m
        expr: sum by (job, namespace) (rate(memory_graph_grpc_server_failures_total[5m]))
      - record: job_namespace:memory_graph_failures_per_request:ratio_rate5m
        expr: job_namespace:memory_graph_grpc_server_failures:rate5m / job_namespace:memory_graph_grpc_requests:rate5m
      - record: job_namespace:memory_graph_failures_per_request:ratio_rate30m
        expr: >-
          sum_over_time(job_namespace:memory_graph_grpc_server_failures:rate5m[30m])
          / sum_over_time(job_namespace:memory_graph_grpc_requests:rate5m[30m])
      - record: job_namespace:memory_graph_failures_per_request:ratio_rate1h
        expr: >-
          sum_over_time(job_namespace:memory_graph_grpc_server_failures:rate5m[1h])
          / sum_over_time(job_namespace:memory_graph_grpc_requests:rate5m[1h])
      - record: job_namespace:memory_graph_failures_per_request:ratio_rate6h
        expr: >-
          sum_over_time(job_namespace:memory_graph_grpc_server_failures:rate5m[6h])
          / sum_over_time(job_namespace:memory_graph_grpc_requests:rate5m[6h])
      - record: job_namespace:memory_graph_failures_per_request:ratio_rate3d
        expr: >-
          sum_over_time(job_namespace:memory_graph_grpc_server_failures:rate5m[3d])
          / sum_over_time(job_namespace:memory_graph_grpc_requests:rate5m[3d])
      - alert: MemoryGraphErrorBudgetBurnsFast
        expr: >-
          job_namespace:memory_graph_failures_per_request:ratio_rate1h > 14.4 * 0.001
          and job_namespace:memory_graph_failures_per_request:ratio_rate5m > 14.4 * 0.001
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls failed in the last 1h; the objective allows 0.1 %."
          description: The cluster is spending its 30-day error budget, at least 2 % of it in the last hour.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#calls-fail
      - alert: MemoryGraphErrorBudgetBurnsSteadily
        expr: >-
          job_namespace:memory_graph_failures_per_request:ratio_rate6h > 6 * 0.001
          and job_namespace:memory_graph_failures_per_request:ratio_rate30m > 6 * 0.001
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls failed in the last 6h; the objective allows 0.1 %."
          description: The cluster is spending its 30-day error budget, at least 5 % of it in the last six hours.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#calls-fail
      - alert: MemoryGraphErrorBudgetBurnsSlowly
        expr: >-
          job_namespace:memory_graph_failures_per_request:ratio_rate3d > 1 * 0.001
          and job_namespace:memory_graph_failures_per_request:ratio_rate6h > 1 * 0.001
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls failed in the last 3d; the objective allows 0.1 %."
          description: The cluster is spending its 30-day error budget, at least 10 % of it in the last three days.
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#calls-fail
